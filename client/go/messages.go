package coterie

import (
	"context"
	"iter"
	"sync"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// Messages is a handle for direct messages to the members of a group. Any application can send them.
//
// Messages travel from sidecar to sidecar and are neither replicated nor stored. Senders and receivers must use the
// same connection name.
type Messages struct {
	group      *Group
	connection string
}

// Send sends a message of at most 1 MiB to a member, and waits for the reply. The reply is nil if the member only
// acknowledged the message.
//
// After [ErrMemberUnknown], [ErrNotReceiving] or [ErrMemberUnreachable], the message was not delivered. After any other
// error it may have been, and sending it again can deliver it twice.
func (m *Messages) Send(ctx context.Context, member MemberID, value []byte) ([]byte, error) {
	if member == 0 {
		return nil, invalidArgument("member: 0 is not a member ID; use SendToLeader for the leader")
	}
	return m.send(ctx, member, value)
}

// SendToLeader sends a message to the leader, like [Messages.Send]. If the group has no leader, it waits for one.
func (m *Messages) SendToLeader(ctx context.Context, value []byte) ([]byte, error) {
	return m.send(ctx, 0, value)
}

// SendToOwner sends a message to the owner of a key's shard, like [Messages.Send]. It waits while the shard has no owner
// or moves. The owner handles it through [ShardOptions.Receivers].
func (m *Messages) SendToOwner(ctx context.Context, key string, value []byte) ([]byte, error) {
	response, err := m.group.client.messages.SendToOwner(ctx, &wire.SendToOwnerRequest{
		Group: m.group.name, PartitionGroup: m.group.partitionGroup, Key: key, Connection: m.connection, Value: value,
	})
	return response.GetReply(), err
}

// Answer is one member's result of [Messages.SendToAll].
type Answer struct {
	// Member is the recipient.
	Member MemberID
	// Reply is the member's reply, or nil if there is none.
	Reply []byte
	// Err is the error that [Messages.Send] returned for this member.
	Err error
}

// SendToAll sends a message to every member, at most 256 at a time. It returns each member's reply or error, in join
// order. It fails only if the members cannot be listed.
func (m *Messages) SendToAll(ctx context.Context, value []byte) ([]Answer, error) {
	group, err := m.group.Get(ctx)
	if err != nil {
		return nil, err
	}
	answers := make([]Answer, len(group.Members))
	var sends sync.WaitGroup
	permits := make(chan struct{}, 256) // half of a sidecar's limit
	for index, member := range group.Members {
		permits <- struct{}{}
		sends.Go(func() {
			defer func() { <-permits }()
			reply, err := m.send(ctx, member.ID, value)
			answers[index] = Answer{Member: member.ID, Reply: reply, Err: err}
		})
	}
	sends.Wait()
	return answers, nil
}

func (m *Messages) send(ctx context.Context, member MemberID, value []byte) ([]byte, error) {
	response, err := m.group.client.messages.Send(ctx, &wire.SendRequest{
		Group: m.group.name, PartitionGroup: m.group.partitionGroup, Member: unlessZero(uint64(member)),
		Connection: m.connection, Value: value,
	})
	return response.GetReply(), err
}

// Receive yields the messages for a member that joined through this client's sidecar. It reconnects automatically, and
// ends when the member leaves or another receiver replaces this one.
//
// It ends with an error when the context ends or the failure is permanent, for example [ErrMemberUnknown] if the member
// is not known when Receive starts.
func (m *Messages) Receive(ctx context.Context, member MemberID) iter.Seq2[*Message, error] {
	return m.receive(ctx, member, func() {})
}

func (m *Messages) receive(ctx context.Context, member MemberID, onRegistered func()) iter.Seq2[*Message, error] {
	return reconnectingStream(ctx,
		func(ctx context.Context) (grpc.ServerStreamingClient[wire.ReceiveResponse], error) {
			stream, err := m.group.client.messages.Receive(ctx, &wire.ReceiveRequest{
				Group: m.group.name, PartitionGroup: m.group.partitionGroup, Member: uint64(member), Connection: m.connection,
			})
			if err != nil {
				return nil, err
			}
			if header, _ := stream.Header(); header != nil {
				onRegistered()
			}
			return stream, nil
		},
		func(_ context.Context, response *wire.ReceiveResponse) (*Message, error) {
			if message := response.GetMessage(); message != nil {
				return &Message{client: m.group.client, message: message}, nil
			}
			return nil, errStreamDone // the member has left, or another receiver has replaced this one
		},
		ErrMemberUnknown, ErrGroupUnknown)
}

// Message is a received message. Its sender waits until you call [Message.Reply] or [Message.Ack].
type Message struct {
	client  *Client
	message *wire.DirectMessage
}

// Value returns the message's payload.
func (m *Message) Value() []byte { return m.message.Value }

// Key returns the key of a message from [Messages.SendToOwner], or "" for any other.
func (m *Message) Key() string { return m.message.Key }

// Reply sends a reply. You may keep the message and reply later. Reply fails with [ErrMessageUnknown] if the sender has
// stopped waiting.
func (m *Message) Reply(ctx context.Context, value []byte) error {
	if value == nil {
		value = []byte{} // an empty reply differs from no reply
	}
	return m.respond(ctx, value)
}

// Ack acknowledges the message without a reply. It fails like [Message.Reply].
func (m *Message) Ack(ctx context.Context) error { return m.respond(ctx, nil) }

func (m *Message) respond(ctx context.Context, value []byte) error {
	_, err := m.client.messages.Reply(ctx, &wire.ReplyRequest{Message: m.message.Message, Value: value})
	return err
}
