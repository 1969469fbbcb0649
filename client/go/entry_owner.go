package coterie

import (
	"context"
	"sync"
	"time"
	"uuid"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// endEntriesTimeout is how long a close waits for the deletion of the client's ephemeral entries.
const endEntriesTimeout = time.Second

// entryOwner is the client as the owner of its ephemeral entries. The sidecar deletes them when the client ends them, or
// has had no stream open for the session timeout.
type entryOwner struct {
	mutex sync.Mutex
	name  string // empty before the first ephemeral entry
	// keeping ends when the sidecar rejects the stream permanently.
	keeping context.Context
	stop    context.CancelFunc
	isEnded bool
}

// keep keeps the entries from now on, and returns the owner's name.
func (o *entryOwner) keep(client *Client) string {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if o.name == "" {
		o.name = uuid.NewV4().String()
	}
	if !o.isEnded && (o.keeping == nil || o.keeping.Err() != nil) {
		o.keeping, o.stop = context.WithCancel(context.Background())
		go keepOpen(o.keeping, o.stop, client, &wire.EphemeralOwner{Owner: o.name})
	}
	return o.name
}

func keepOpen(ctx context.Context, stop context.CancelFunc, client *Client, owner *wire.EphemeralOwner) {
	defer stop()
	type kept = wire.KeepEphemeralResponse
	open := func(ctx context.Context) (grpc.ServerStreamingClient[kept], error) {
		return client.maps.KeepEphemeral(ctx, owner)
	}
	take := func(_ context.Context, response *kept) (*kept, error) { return response, nil }
	reconnectingStream(ctx, open, take)(func(*kept, error) bool { return true })
}

// end deletes the entries. After a failure, the sidecar deletes them by its timeout.
func (o *entryOwner) end(client *Client) {
	o.mutex.Lock()
	name, stop, wasEnded := o.name, o.stop, o.isEnded
	o.isEnded = true
	o.mutex.Unlock()
	if stop == nil || wasEnded {
		return
	}

	stop()
	ctx, cancel := context.WithTimeout(context.Background(), endEntriesTimeout)
	defer cancel()
	_, _ = client.maps.EndEphemeral(ctx, &wire.EphemeralOwner{Owner: name})
}
