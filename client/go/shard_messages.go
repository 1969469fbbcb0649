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
// Each call has its own goroutine, and a release waits for it. Its context ends when it returns, when the shard is lost or
// cannot be confirmed, and 5 s after the shard's work has failed. A handler may outlast the shard's work: store its
// changes before you reply.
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

// deliver runs the handler, or returns the message to its sender, who tries again.
func (o *ownedShards) deliver(message *Message, handler ShardHandler) {
	if message.Key() == "" {
		slog.Warn("coterie: message without a key dropped, use SendToOwner", "group", o.member.group.name)
		return
	}

	if end, ok := o.deliveries.begin(func() {}); ok {
		defer end()
	}

	if shard := o.admit(message.message); shard != nil {
		defer o.endHandler(shard)
		_ = shard.period.call(shard.period.held, "handler", func(ctx context.Context) error { return handler(ctx, shard, message) })
		return
	}

	// If this fails, the sender has given up or will.
	_, _ = message.client.messages.Reply(context.Background(), &wire.ReplyRequest{Message: message.message.Message, NotOwner: true})
}

// admit counts a handler for the run that a message is for. It returns nil if the shard takes no messages.
func (o *ownedShards) admit(message *wire.DirectMessage) *Shard {
	o.mu.Lock()
	defer o.mu.Unlock()
	shard := o.shards[int(message.Shard)]
	if shard == nil || shard.token != Token(message.Token) {
		wake(o.member.shardsDue) // the message may have overtaken the grant
		return nil
	}

	period := shard.period
	if !period.isWorking() || period.run == nil || !period.run.isReady {
		return nil
	}
	period.run.beginHandler()
	return period.run
}

func (o *ownedShards) endHandler(shard *Shard) {
	o.mu.Lock()
	defer o.mu.Unlock()
	shard.handlers--
	shard.period.handlers.Done()
}
