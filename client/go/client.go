package coterie

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"coterie.dev/client/go/internal/wire"
)

const (
	// defaultEndpoint is where the sidecar of this pod listens when nothing else is said.
	defaultEndpoint = "http://127.0.0.1:7300"
	// silence is when a silent connection is asked whether it lives, and after that once more how long it may stay silent:
	// together longer than the default session time-out, because closing it ends the memberships that it holds.
	silence = 10 * time.Second
	// answerBytesMax is more than a listing of the largest group has.
	answerBytesMax = 64 << 20
	// streamWindowBytes is what one stream may send unread: a watcher that is slow leaves the rest at the sidecar.
	streamWindowBytes = 128 << 10
	// connectionWindowBytes is what all streams together may have on the way.
	connectionWindowBytes = 4 << 20
	// connectTimeout is how long one try to connect may take.
	connectTimeout = 5 * time.Second
)

// Client is a connection to one sidecar. It connects at first use, and again after the connection broke. One client is
// enough for a whole program; all of its methods may be called at the same time.
type Client struct {
	endpoint   string
	connection *grpc.ClientConn
	identities identities
	groups     wire.GroupsClient
	tasks      wire.TasksClient
	messages   wire.MessagesClient
	maps       wire.MapsClient
	locks      wire.LocksClient
	operations wire.OperationsClient
}

// FromEnv gives a client of this pod's sidecar: at COTERIE_SOCKET (a path) if that is set, else at COTERIE_ENDPOINT, else at
// http://127.0.0.1:7300. As every client it shows COTERIE_TOKEN, if that is set.
func FromEnv() (*Client, error) {
	if path := os.Getenv("COTERIE_SOCKET"); path != "" {
		return Dial("unix:" + strings.TrimPrefix(path, "unix:"))
	}
	if endpoint := os.Getenv("COTERIE_ENDPOINT"); endpoint != "" {
		return Dial(endpoint)
	}
	return Dial(defaultEndpoint)
}

// Dial gives a client of the sidecar at http://host:port or unix:/path. It does not wait for the sidecar, and fails only with
// [ErrEndpointInvalid].
func Dial(endpoint string) (*Client, error) {
	invalid := func(reason string) error {
		const advice = "use http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock"
		return &Error{Code: ErrEndpointInvalid, Message: fmt.Sprintf("%q %s; %s", endpoint, reason, advice), Retry: RetryNever}
	}
	var target string
	if path, ok := strings.CutPrefix(endpoint, "unix:"); ok {
		target = "unix:" + strings.TrimPrefix(path, "//")
	} else if address, ok := strings.CutPrefix(endpoint, "http://"); ok {
		target = "passthrough:///" + strings.TrimSuffix(address, "/")
	} else {
		return nil, invalid("begins with neither http:// nor unix:")
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(answerBytesMax)),
		grpc.WithStaticStreamWindowSize(streamWindowBytes),
		grpc.WithStaticConnWindowSize(connectionWindowBytes),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: pauseMin, Multiplier: 2, Jitter: 0.2, MaxDelay: pauseMax},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: silence, Timeout: silence, PermitWithoutStream: true}),
	}
	if shown := strings.TrimSpace(os.Getenv("COTERIE_TOKEN")); shown != "" {
		options = append(options, grpc.WithPerRPCCredentials(token(shown)))
	}
	connection, err := grpc.NewClient(target, options...)
	if err != nil {
		return nil, invalid("is not an endpoint: " + err.Error())
	}
	return &Client{
		endpoint:   endpoint,
		connection: connection,
		groups:     wire.NewGroupsClient(connection),
		tasks:      wire.NewTasksClient(connection),
		messages:   wire.NewMessagesClient(connection),
		maps:       wire.NewMapsClient(connection),
		locks:      wire.NewLocksClient(connection),
		operations: wire.NewOperationsClient(connection),
	}, nil
}

// token is what the sidecar may want to be shown by whoever asks it.
type token string

// GetRequestMetadata shows it.
func (t token) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(t)}, nil
}

// RequireTransportSecurity says no: the sidecar is in the same pod.
func (token) RequireTransportSecurity() bool { return false }

// Close ends the connection, and with it the memberships that it holds. Waiters for locks, consumers, receivers and watches
// end with [ErrUnreachable].
func (c *Client) Close() error { return c.connection.Close() }

// Endpoint is where this client looks for its sidecar.
func (c *Client) Endpoint() string { return c.endpoint }

// Group gives a handle of the group of this name, in the default partition group. It asks nothing of the cluster: two
// handles of one name are the same group.
func (c *Client) Group(name string) *Group { return &Group{client: c, name: name} }

// Map gives a handle of the map of this name, in the default partition group. The first put makes the map.
func (c *Client) Map(name string) *Map { return &Map{client: c, name: name} }

// Lock gives a handle of the lock of this name, in the default partition group.
func (c *Client) Lock(name string) *Lock { return &Lock{client: c, name: name} }
