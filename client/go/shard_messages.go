package coterie

import (
	"context"
	"log/slog"
	"sync"

	"coterie.dev/client/go/internal/wire"
)

// ShardHandler handles a message for a key of the shard, and calls [Message.Reply] or [Message.Ack]. An error or a panic
// is logged, and leaves the sender without a reply.
//
// Each call has its own goroutine. A release waits for it, so the context is cancelled only when the shard is lost or
// cannot be confirmed. A handler may outlast the shard's work: store its changes before you reply.
type ShardHandler func(ctx context.Context, shard *Shard, message *Message) error

// openReceiver returns once the receiver is registered, so that no message finds an owner that does not receive.
func (o *ownedShards) openReceiver(ctx context.Context, connection string, handler ShardHandler) error {
	member := o.member
	opened := make(chan error, 2) // the registration, and the end
	onRegistered := sync.OnceFunc(func() { opened <- nil })
	member.tasks.Go(func() {
		for message, err := range member.group.Messages(connection).receive(member.lifetime, member.ID(), onRegistered) {
			if err != nil {
				opened <- err
				return
			}
			go o.deliver(message, handler)
		}
	})

	select {
	case err := <-opened:
		return err
	case <-ctx.Done():
		return contextError(ctx, "the receiver was not registered")
	}
}

// deliver runs the handler, or returns the message to its sender, who tries the next owner.
func (o *ownedShards) deliver(message *Message, handler ShardHandler) {
	if message.Key() == "" {
		slog.Warn("coterie: message without a key dropped, use SendToOwner", "group", o.member.group.name)
		return
	}

	if end, ok := o.deliveries.begin(func() {}); ok {
		defer end()
	}

	shard, run := o.admit(message.message)
	if run == nil { // the message may have overtaken the grant
		o.refresh()
		shard, run = o.admit(message.message)
	}
	if run != nil {
		defer run.handlers.Done()
		if waitFor(run.working, run.started); run.working.Err() == nil && shard.IsHeld() {
			o.runner.call(run.held, "handler", shard, func() error { return handler(run.held, shard, message) })
			return
		}
	}

	// If this fails, the sender has given up or will.
	_, _ = message.client.messages.Reply(context.Background(), &wire.ReplyRequest{Message: message.message.Message, NotOwner: true})
}

// admit counts a handler for the run that a message is for. The run is nil if there is none.
func (o *ownedShards) admit(message *wire.DirectMessage) (*Shard, *shardRun) {
	o.mu.Lock()
	defer o.mu.Unlock()
	shard := o.shards[int(message.Shard)]
	if shard == nil || shard.token != Token(message.Token) || !shard.isWorking() {
		return nil, nil
	}

	shard.run.handlers.Add(1)
	return shard, shard.run
}
