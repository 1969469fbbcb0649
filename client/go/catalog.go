package coterie

import (
	"context"
	"iter"

	"coterie.dev/client/go/internal/wire"
)

// catalogPage is the page size of listings.
const catalogPage = 100

// ListOptions filters a listing.
//
// A listing is sorted by partition group and name. It is read page by page, so it may reflect concurrent changes. It
// ends after an error.
type ListOptions struct {
	// PartitionGroup selects one partition group. Empty selects all.
	PartitionGroup string
	// Prefix selects the names that start with it.
	Prefix string
}

// MapSummary is a map in a listing.
type MapSummary struct {
	Name, PartitionGroup string
	// Entries is the number of entries.
	Entries uint64
}

// LockSummary is a held lock in a listing.
type LockSummary struct {
	Name, PartitionGroup string
	LockInfo
}

// QueueSummary is a queue in a listing.
type QueueSummary struct {
	Name, Group, PartitionGroup string
	QueueInfo
}

// Groups lists groups.
func (c *Client) Groups(ctx context.Context, options ListOptions) iter.Seq2[GroupInfo, error] {
	return paged(func(group GroupInfo) GroupInfo { return group }, func(after string) ([]GroupInfo, string, error) {
		page, err := c.groups.List(ctx, &wire.ListGroupsRequest{
			PartitionGroup: options.PartitionGroup, Prefix: options.Prefix, After: after, Limit: catalogPage, Paged: true,
		})

		var groups []GroupInfo
		for _, item := range page.GetGroups() {
			group, err := c.Group(item.Name).InPartitionGroup(item.PartitionGroup).complete(ctx, item, Linearizable)
			if err == nil {
				groups = append(groups, group)
			} else if errorCode(err) != ErrGroupUnknown {
				return nil, "", err
			}
		}
		return groups, page.GetNextAfter(), err
	})
}

// Maps lists maps.
func (c *Client) Maps(ctx context.Context, options ListOptions) iter.Seq2[MapSummary, error] {
	summary := func(found *wire.MapSummary) MapSummary {
		return MapSummary{Name: found.Name, PartitionGroup: found.PartitionGroup, Entries: found.Entries}
	}
	return paged(summary, func(after string) ([]*wire.MapSummary, string, error) {
		page, err := c.maps.ListMaps(ctx, &wire.ListMapsRequest{
			PartitionGroup: options.PartitionGroup, Prefix: options.Prefix, After: after, Limit: catalogPage,
		})
		return page.GetMaps(), page.GetNextAfter(), err
	})
}

// Locks lists the locks that are held.
func (c *Client) Locks(ctx context.Context, options ListOptions) iter.Seq2[LockSummary, error] {
	summary := func(found *wire.Lock) LockSummary {
		return LockSummary{Name: found.Name, PartitionGroup: found.PartitionGroup, LockInfo: lockInfo(found)}
	}
	return paged(summary, func(after string) ([]*wire.Lock, string, error) {
		page, err := c.locks.ListLocks(ctx, &wire.ListLocksRequest{
			PartitionGroup: options.PartitionGroup, Prefix: options.Prefix, After: after, Limit: catalogPage,
		})
		return page.GetLocks(), page.GetNextAfter(), err
	})
}

// Queues lists the queues of one group, or of all if group is empty.
func (c *Client) Queues(ctx context.Context, group string, options ListOptions) iter.Seq2[QueueSummary, error] {
	summary := func(found *wire.Queue) QueueSummary {
		return QueueSummary{Name: found.Name, Group: found.Group, PartitionGroup: found.PartitionGroup, QueueInfo: queueInfo(found)}
	}
	return paged(summary, func(after string) ([]*wire.Queue, string, error) {
		page, err := c.tasks.ListQueues(ctx, &wire.ListQueuesRequest{
			PartitionGroup: options.PartitionGroup, Prefix: options.Prefix, After: after, Limit: catalogPage, Group: group,
		})
		return page.GetQueues(), page.GetNextAfter(), err
	})
}

// paged yields the items of all pages. fetch returns the page after a cursor and the next cursor, which is zero on the last page.
func paged[W, T any, C comparable](convert func(W) T, fetch func(after C) ([]W, C, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none C
		for after, more := none, true; more; {
			page, next, err := fetch(after)
			if err != nil {
				var nothing T
				yield(nothing, err)
				return
			}
			for _, item := range page {
				if !yield(convert(item), nil) {
					return
				}
			}
			after, more = next, next != none
		}
	}
}

// lastIfMore returns the item after which a listing continues, or nil on its last page.
func lastIfMore[W any](page []*W, more bool) *W {
	if !more || len(page) == 0 {
		return nil
	}
	return page[len(page)-1]
}
