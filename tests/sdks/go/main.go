// The Go SDK's driver for the suite of all SDKs. It translates JSON lines to the SDK's public API, and decides nothing.
// docs/design/sdk-authors.md has the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"sync"
	"time"

	coterie "coterie.dev/client/go"
)

// calls has the function of each call, by name.
var calls = merge(clientCalls, groupCalls, shardCalls, mapCalls, lockCalls, queueCalls)

type table map[string]func(*call) (any, error)

func merge(tables ...table) table {
	all := table{}
	for _, part := range tables {
		for name, run := range part {
			all[name] = run
		}
	}
	return all
}

func main() {
	input := json.NewDecoder(os.Stdin)
	input.DisallowUnknownFields()
	var cancellations sync.Map
	for {
		var next request
		if err := input.Decode(&next); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatalf("read a request: %v", err)
		}

		if next.Call == "cancel" {
			if cancel, isRunning := cancellations.Load(next.ID); isRunning {
				cancel.(context.CancelFunc)()
			}
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancellations.Store(next.ID, cancel)
		go func() {
			respond(&call{request: next, ctx: ctx})
			cancellations.Delete(next.ID)
		}()
	}
}

func respond(c *call) {
	run, ok := calls[c.Call]
	if !ok {
		log.Fatalf("there is no call %q", c.Call)
	}
	switch result, err := run(c); {
	case err == nil:
		c.send("result", result)
	case c.ctx.Err() != nil:
		c.send("error", failure(&coterie.Error{Code: "cancelled", Message: err.Error(), Retry: coterie.RetryNever}))
	default:
		c.send("error", failure(err))
	}
}

var clientCalls = table{
	"client.connect": func(c *call) (any, error) {
		client, err := coterie.Dial(c.Endpoint)
		return keep(connection{client, duration(c.TimeoutMs)}), err
	},
	"client.close": func(c *call) (any, error) { return nil, find[connection](c.Handle).client.Close() },
	"client.status": func(c *call) (any, error) {
		status, err := c.client().Status(c.timed())
		return object{"member": status.Member, "state": status.State}, err
	},
	"client.groups": func(c *call) (any, error) {
		return collect(c.client().Groups(c.timed(), coterie.ListOptions{Prefix: c.Prefix}), group)
	},
	"client.maps": func(c *call) (any, error) {
		maps := c.client().Maps(c.timed(), coterie.ListOptions{Prefix: c.Prefix})
		return collect(maps, func(m coterie.MapSummary) object { return object{"name": m.Name, "entries": m.Entries} })
	},
	"client.locks": func(c *call) (any, error) {
		locks := c.client().Locks(c.timed(), coterie.ListOptions{Prefix: c.Prefix})
		return collect(locks, func(l coterie.LockSummary) object { return lock(l.Name, l.LockInfo) })
	},
	"client.queues": func(c *call) (any, error) {
		queues := c.client().Queues(c.timed(), c.Group, coterie.ListOptions{})
		return collect(queues, func(q coterie.QueueSummary) object { return object{"name": q.Name, "ready": q.Ready} })
	},
	"policy.run": func(c *call) (result any, err error) {
		err = c.policy().Do(c.ctx, func(ctx context.Context) error {
			answer, err := c.callBack(ctx, object{})
			if result = answer.Result; answer.Code != "" {
				return &coterie.Error{Code: answer.Code, Retry: answer.Advice}
			}
			return err
		})
		return result, err
	},
	"clock.now": func(*call) (any, error) { return time.Now().UnixMilli(), nil },
	"handle.forget": func(c *call) (any, error) {
		objects.Delete(c.Handle)
		return nil, nil
	},
	"callback.return": func(c *call) (any, error) {
		find[chan request](c.Handle) <- c.request
		return nil, nil
	},
}

// connection is a client with the timeout of its calls, which Go takes from each call's context.
type connection struct {
	client  *coterie.Client
	timeout time.Duration
}
