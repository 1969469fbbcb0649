package sharding

import (
	"context"

	coterie "coterie.dev/client/go"
)

// Ownership is the part of [coterie.Shard] with which a reconciler fences its writes.
type Ownership interface {
	IsHeld() bool
	Token() coterie.Token
}

type ownershipKey struct{}

// NewContext returns a context that carries the ownership. A reconciler's tests can pass their own.
func NewContext(ctx context.Context, ownership Ownership) context.Context {
	return context.WithValue(ctx, ownershipKey{}, ownership)
}

// FromContext returns the ownership under which [Shards.Reconciler] runs a reconcile. It panics if ctx has none.
func FromContext(ctx context.Context) Ownership {
	return ctx.Value(ownershipKey{}).(Ownership)
}
