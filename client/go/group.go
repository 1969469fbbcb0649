package coterie

import (
	"cmp"
	"context"
	"iter"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// Group is a handle to a group: a set of members with at most one leader. The handle holds no membership.
type Group struct {
	client               *Client
	name, partitionGroup string
}

// InPartitionGroup returns a handle to the group of the same name in another partition group.
func (g *Group) InPartitionGroup(name string) *Group {
	return &Group{client: g.client, name: g.name, partitionGroup: name}
}

// Name returns the group's name.
func (g *Group) Name() string { return g.name }

// Queue returns a handle to the named task queue of this group. The group must exist. The queue is created on first
// use.
func (g *Group) Queue(name string) *Queue { return &Queue{group: g, name: name} }

// Messages returns a handle for direct messages. Senders and receivers must use the same connection name.
func (g *Group) Messages(connection string) *Messages {
	return &Messages{group: g, connection: connection}
}

// Create creates the group if it does not exist. With a nil config, a new group gets the default configuration and an
// existing group keeps its own. Create fails with [ErrExistsDifferently] if the group exists with a configuration other
// than the given one.
func (g *Group) Create(ctx context.Context, config *GroupConfig) (GroupInfo, error) {
	return g.CreateReplicated(ctx, config, Replication{})
}

// CreateReplicated is like [Group.Create], and overrides the replication settings of an in-memory partition group. It
// also fails with [ErrExistsDifferently] if the group exists with other replication settings.
func (g *Group) CreateReplicated(ctx context.Context, config *GroupConfig, as Replication) (GroupInfo, error) {
	request := &wire.CreateGroupRequest{Group: g.name, PartitionGroup: g.partitionGroup, Replication: as.wire()}
	if config != nil {
		request.Config = config.wire()
	}
	return g.completing(ctx)(g.client.groups.Create(ctx, request))
}

// Get reads the group's members, leader and term. The read is linearizable.
func (g *Group) Get(ctx context.Context) (GroupInfo, error) { return g.Read(ctx, Linearizable) }

// Read reads the group's members, leader and term with the given consistency.
func (g *Group) Read(ctx context.Context, consistency Consistency) (GroupInfo, error) {
	return g.complete(ctx, &wire.Group{NextPage: "first"}, consistency)
}

// Configure changes the group's configuration. Fields with their zero value keep the present setting.
func (g *Group) Configure(ctx context.Context, config GroupConfig) (GroupInfo, error) {
	request := &wire.ConfigureGroupRequest{Group: g.name, PartitionGroup: g.partitionGroup, Config: config.wire()}
	return g.completing(ctx)(g.client.groups.Configure(ctx, request))
}

// StepDown asks the leader to release leadership. The next member is elected once the leader has released or the
// group's release timeout has passed. Watchers see the reason in [Releasing]; an empty reason becomes "requested".
func (g *Group) StepDown(ctx context.Context, reason string) (GroupInfo, error) {
	request := &wire.StepDownRequest{Group: g.name, PartitionGroup: g.partitionGroup, Reason: reason}
	return g.completing(ctx)(g.client.groups.StepDown(ctx, request))
}

// Promote makes a member the next leader, ahead of candidates that have waited longer. It has no effect if the member
// already leads.
func (g *Group) Promote(ctx context.Context, member MemberID, reason string) (GroupInfo, error) {
	request := &wire.PromoteRequest{Group: g.name, PartitionGroup: g.partitionGroup, Member: uint64(member), Reason: reason}
	return g.completing(ctx)(g.client.groups.Promote(ctx, request))
}

// Evict removes a member. A leader is first asked to release, as with [Group.StepDown], and is removed once it has.
func (g *Group) Evict(ctx context.Context, member MemberID, reason string) (GroupInfo, error) {
	request := &wire.EvictRequest{Group: g.name, PartitionGroup: g.partitionGroup, Member: uint64(member), Reason: reason}
	return g.completing(ctx)(g.client.groups.Evict(ctx, request))
}

// SetCandidate sets whether a member can be elected. A leader that stops being a candidate is asked to release.
func (g *Group) SetCandidate(ctx context.Context, member MemberID, candidate bool) (MemberInfo, error) {
	request := &wire.SetCandidateRequest{
		Group: g.name, PartitionGroup: g.partitionGroup, Member: uint64(member), Candidate: candidate,
	}
	changed, err := g.client.groups.SetCandidate(ctx, request)
	if err != nil {
		return MemberInfo{}, err
	}
	return memberInfo(changed), nil
}

// SetMetadata replaces all metadata of a member.
func (g *Group) SetMetadata(ctx context.Context, member MemberID, metadata map[string]string) (MemberInfo, error) {
	request := &wire.SetMetadataRequest{
		Group: g.name, PartitionGroup: g.partitionGroup, Member: uint64(member), Metadata: metadata,
	}
	changed, err := g.client.groups.SetMetadata(ctx, request)
	if err != nil {
		return MemberInfo{}, err
	}
	return memberInfo(changed), nil
}

// Delete deletes the group and ends all its memberships. If the group is created again, its terms continue to increase.
func (g *Group) Delete(ctx context.Context) error {
	request := &wire.DeleteGroupRequest{Group: g.name, PartitionGroup: g.partitionGroup}
	_, err := g.client.groups.Delete(ctx, request)
	return err
}

// completing returns a function that turns the response to a write into the whole group.
func (g *Group) completing(ctx context.Context) func(*wire.Group, error) (GroupInfo, error) {
	return func(changed *wire.Group, err error) (GroupInfo, error) {
		if err != nil {
			return GroupInfo{}, err
		}
		info, err := g.complete(ctx, changed, Linearizable)
		if err != nil {
			message := "the change is applied, but reading its group failed: " + err.Error()
			return info, &Error{Code: ErrIncomplete, Message: message, Retry: RetryNever}
		}
		return info, nil
	}
}

// complete reads the pages of members that a response has left out.
func (g *Group) complete(ctx context.Context, soFar *wire.Group, consistency Consistency) (GroupInfo, error) {
	for soFar.NextPage != "" {
		page, err := g.client.groups.Get(ctx, &wire.GetGroupRequest{
			Group: g.name, PartitionGroup: g.partitionGroup, Consistency: consistency.wire(), Page: soFar.NextPage,
		})
		if err != nil {
			return GroupInfo{}, err
		}
		soFar = addPage(soFar.Members, page)
	}
	return groupInfo(soFar), nil
}

// addPage returns a page of a group with the members of the pages that it continues.
func addPage(earlier []*wire.Member, page *wire.Group) *wire.Group {
	if page.Continues {
		page.Members = append(earlier, page.Members...)
	}
	return page
}

// Watch yields the group's current state, then every change in order.
//
// While the sidecar is unreachable, the watch reports [Connection], and then resumes automatically. It ends after
// [Deleted], or with an error when the context ends or the failure is permanent.
//
//	for event, err := range group.Watch(ctx) {
//		if err != nil {
//			return err
//		}
//		switch change := event.Change.(type) {
//		case coterie.Elected:
//			fmt.Println(change.Leader, "leads in term", change.Term)
//		}
//	}
func (g *Group) Watch(ctx context.Context) iter.Seq2[Event, error] { return g.WatchAfter(ctx, "") }

// WatchAfter yields the changes after the event with this ID. If that event is too old, the watch starts with [Resync].
func (g *Group) WatchAfter(ctx context.Context, id string) iter.Seq2[Event, error] {
	return g.watch(ctx, wholeGroup, id)
}

// groupPart is what a watch follows.
type groupPart int

const (
	wholeGroup groupPart = iota
	electionOnly
)

func (g *Group) watch(ctx context.Context, part groupPart, id string) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) { watch(ctx, g.watchSource(part), id)(yield) }
}

func (g *Group) watchSource(part groupPart) watchSource[wire.GroupEvent, Event] {
	var members []*wire.Member // of a view whose last page is still to come
	return watchSource[wire.GroupEvent, Event]{
		open: func(ctx context.Context, after string) (grpc.ServerStreamingClient[wire.GroupEvent], error) {
			request := &wire.WatchRequest{
				Group: g.name, PartitionGroup: g.partitionGroup, After: after, Brief: part == electionOnly, Paged: true,
			}
			return g.client.groups.Watch(ctx, request)
		},
		decode: func(event *wire.GroupEvent) (Event, eventRole, error) {
			if view := cmp.Or(event.GetSnapshot(), event.GetResync()); view != nil {
				if members = addPage(members, view).Members; view.NextPage != "" {
					return Event{}, eventRole{incomplete: true}, nil
				}
				members = nil
			}
			return groupEvent(event)
		},
		connection: func(state SessionState) Event { return Event{Change: Connection{state}} },
	}
}
