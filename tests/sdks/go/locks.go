package main

import (
	"context"

	coterie "coterie.dev/client/go"
)

// guard is a whole lock or a share.
type guard interface {
	IsHeld() bool
	Lost() <-chan struct{}
	Release(context.Context) error
}

var lockCalls = table{
	"lock.get": func(c *call) (any, error) {
		info, err := c.client().Lock(c.Name).Get(c.timed())
		return lock(c.Name, info), err
	},
	"lock.acquire": func(c *call) (any, error) {
		held, err := acquire(c)
		if err != nil {
			return nil, err
		}
		if whole, ok := held.(*coterie.LockGuard); ok {
			return object{"token": whole.Token(), "fence": keep(whole.Fence()), "handle": keep(held)}, nil
		}
		return object{"token": 0, "fence": 0, "handle": keep(held)}, nil
	},
	"guard.is_held": func(c *call) (any, error) { return find[guard](c.Handle).IsHeld(), nil },
	"guard.lost":    func(c *call) (any, error) { return c.await(find[guard](c.Handle).Lost()) },
	"guard.release": func(c *call) (any, error) { return nil, find[guard](c.Handle).Release(c.timed()) },
}

func acquire(c *call) (guard, error) {
	client := c.client()
	if c.WaitMs != nil && *c.WaitMs == 0 {
		switch c.Kind {
		case "semaphore":
			return client.Semaphore(c.Name, c.Limit).TryAcquire(c.timed(), c.Permits)
		case "read":
			return client.ReadWriteLock(c.Name).TryRead(c.timed())
		case "write":
			return client.ReadWriteLock(c.Name).TryWrite(c.timed())
		}
		return client.Lock(c.Name).TryAcquire(c.timed())
	}

	ctx := c.ctx
	if c.WaitMs != nil {
		ctx = c.within(duration(c.WaitMs))
	}
	switch c.Kind {
	case "semaphore":
		return client.Semaphore(c.Name, c.Limit).Acquire(ctx, c.Permits)
	case "read":
		return client.ReadWriteLock(c.Name).Read(ctx)
	case "write":
		return client.ReadWriteLock(c.Name).Write(ctx)
	}
	return client.Lock(c.Name).Acquire(ctx)
}

func lock(name string, info coterie.LockInfo) object {
	return object{"name": name, "token": info.Token, "waiting": info.Waiting, "shares": info.Shares, "permits": info.Permits}
}
