package coterie

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"coterie.dev/client/go/internal/wire"
)

const (
	// defaultEndpoint is the sidecar's default address.
	defaultEndpoint = "http://127.0.0.1:7300"
	// keepAlive is the HTTP/2 keep-alive interval, and the timeout of each ping. Together they exceed the default
	// session timeout, because closing the connection ends the memberships that it holds.
	keepAlive = 10 * time.Second
	// responseBytesMax is the largest response. A listing of the largest group stays below it.
	responseBytesMax = 64 << 20
	// streamWindowBytes limits the unread bytes of one stream. Further events for a slow watcher stay in the sidecar.
	streamWindowBytes = 128 << 10
	// connectionWindowBytes limits the bytes that all streams together have in flight.
	connectionWindowBytes = 4 << 20
	// connectTimeout limits one attempt to connect.
	connectTimeout = 5 * time.Second
)

// Client is a connection to one sidecar. It connects on first use and reconnects automatically. It is safe for
// concurrent use, and one client is enough for a whole program.
type Client struct {
	endpoint    string
	connection  *grpc.ClientConn
	version     *versionCheck
	ids         clientIDSlots
	groups      wire.GroupsClient
	tasks       wire.TasksClient
	messages    wire.MessagesClient
	maps        wire.MapsClient
	locks       wire.LocksClient
	clusterInfo wire.ClusterInfoClient
	tracing     atomic.Pointer[Tracer]
	work        runningWork // of leaders and shard owners
	workers     runningWork
	holders     runningWork // of locks and shares
	entryOwner  entryOwner

	ordinaryStream  streamPool // for the calls that count against the in-flight limit
	priorityStreams streamPool // for the others
	operations      operationPool
	timers          timerPool
}

// FromEnv returns a client for this pod's sidecar, like [Dial]. The address is the socket path in COTERIE_SOCKET, else
// COTERIE_ENDPOINT, else http://127.0.0.1:7300.
func FromEnv() (*Client, error) {
	if path := os.Getenv("COTERIE_SOCKET"); path != "" {
		return Dial("unix:" + strings.TrimPrefix(path, "unix:"))
	}
	if endpoint := os.Getenv("COTERIE_ENDPOINT"); endpoint != "" {
		return Dial(endpoint)
	}
	return Dial(defaultEndpoint)
}

// Dial returns a client for the sidecar at http://host:port or unix:/path. It does not wait for the sidecar, and fails
// only with [ErrEndpointInvalid]. If COTERIE_TOKEN is set, the client sends it with every request.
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
		return nil, invalid("must start with http:// or unix:")
	}
	version := &versionCheck{running: make(chan struct{}, 1)}
	options := []grpc.DialOption{
		grpc.WithStreamInterceptor(version.beforeStream),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)),
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connectionWindowBytes),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: backoffMin, Multiplier: 2, Jitter: 0.2, MaxDelay: backoffMax},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepAlive, Timeout: keepAlive, PermitWithoutStream: true}),
	}
	if token := strings.TrimSpace(os.Getenv("COTERIE_TOKEN")); token != "" {
		if strings.ContainsFunc(token, isInvalidInHeader) {
			const message = "COTERIE_TOKEN: has a control character; set it to the sidecar's API token, on one line"
			return nil, &Error{Code: ErrEndpointInvalid, Message: message, Retry: RetryNever}
		}
		options = append(options, grpc.WithPerRPCCredentials(bearerToken(func() string { return token })))
	}
	connection, err := grpc.NewClient(target, options...)
	if err != nil {
		return nil, invalid("is not a valid endpoint: " + err.Error())
	}

	client := &Client{
		endpoint:        endpoint,
		connection:      connection,
		version:         version,
		ordinaryStream:  streamPool{connection: connection},
		priorityStreams: streamPool{connection: connection, grows: true},
	}
	routed := router{ClientConn: connection, client: client}
	client.groups = wire.NewGroupsClient(routed)
	client.tasks = wire.NewTasksClient(routed)
	client.messages = wire.NewMessagesClient(routed)
	client.maps = wire.NewMapsClient(routed)
	client.locks = wire.NewLocksClient(routed)
	client.clusterInfo = wire.NewClusterInfoClient(routed)
	return client, nil
}

func isInvalidInHeader(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }

// bearerToken returns the API token that a sidecar may require. It is a function, so that printing a client cannot show
// the token.
type bearerToken func() string

// GetRequestMetadata returns the authorization header. gRPC allows only printable ASCII in one that is not binary.
func (t bearerToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	key := "authorization"
	if strings.ContainsFunc(t(), func(r rune) bool { return r < ' ' || r > '~' }) {
		key += "-bin"
	}
	return map[string]string{key: "Bearer " + t()}, nil
}

// RequireTransportSecurity returns false, because the sidecar runs in the same pod.
func (bearerToken) RequireTransportSecurity() bool { return false }

// Close closes the connection, which ends the client's memberships, locks and ephemeral entries. Waiters, consumers,
// receivers and watches end with [ErrUnreachable].
//
// Close first cancels the work of leaders and shard owners, and stops the workers. It waits up to 5 s for them to return,
// and for the holders of locks to release, so that no successor starts beside them. Work that calls Close itself waits
// that whole time, and so does a program that closes without releasing its locks.
func (c *Client) Close() error { return c.CloseWithin(defaultTimeout) }

// CloseWithin is like [Client.Close], and sets how long running handlers and the holders of locks may go on. With 0, they
// lose their tasks and locks at once. The cancelled work of leaders and shard owners has at least 5 s to return.
func (c *Client) CloseWithin(grace time.Duration) error {
	graceEnd := time.Now().Add(grace)
	c.work.stop()
	c.workers.stop()

	// Locks are still granted, because a handler or a holder may need another one to finish.
	unfinished := c.work.wait(max(grace, defaultTimeout)) + c.workers.wait(time.Until(graceEnd))
	c.holders.wait(time.Until(graceEnd))

	c.holders.stop()
	if held := c.holders.wait(time.Until(graceEnd)); unfinished+held > 0 && grace > 0 {
		defer slog.Warn("coterie: closed the client before its work had ended", "runs", unfinished, "locks", held, "grace", grace)
	}

	c.entryOwner.end(c)
	c.priorityStreams.close() // guards report their loss before the sidecar can grant their locks to others
	return c.connection.Close()
}

// Endpoint returns the address of this client's sidecar.
func (c *Client) Endpoint() string { return c.endpoint }

// Group returns a handle to the named group in the default partition group. It sends no request. All handles with the
// same name refer to the same group.
func (c *Client) Group(name string) *Group { return &Group{client: c, name: name} }

// Map returns a handle to the named map in the default partition group. The first put creates the map.
func (c *Client) Map(name string) *Map { return &Map{client: c, name: name} }

// Lock returns a handle to the named lock in the default partition group.
func (c *Client) Lock(name string) *Lock { return &Lock{client: c, name: name} }
