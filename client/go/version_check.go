package coterie

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"coterie.dev/client/go/internal/wire"
)

// versionCheck keeps requests from a sidecar of an earlier release, which would skip the fields that it does not know.
// Such a sidecar lacks Maps.EndEphemeral. A current one answers that call by itself if the owner has no entries.
type versionCheck struct {
	hasPassed atomic.Bool
	running   chan struct{} // has room for one value
}

// pass makes the call, unless it has succeeded before. No failure is remembered, so the next request checks again.
func (v *versionCheck) pass(ctx context.Context, connection *grpc.ClientConn) *Error {
	if v.hasPassed.Load() {
		return nil
	}

	select {
	case v.running <- struct{}{}:
		defer func() { <-v.running }()
	case <-ctx.Done():
		return fromOpening(ctx.Err())
	}
	if v.hasPassed.Load() {
		return nil
	}

	var trailer metadata.MD
	owner := &wire.EphemeralOwner{Owner: "version-check"}
	_, err := wire.NewMapsClient(connection).EndEphemeral(withMetadata(ctx, nil), owner, grpc.Trailer(&trailer))
	switch {
	case errors.Is(err, grpc.ErrClientConnClosing):
		return clientClosed()
	case err != nil:
		return fromStatus(err, trailer)
	}
	v.hasPassed.Store(true)
	return nil
}

// beforeStream opens a stream only after the check. Operations queue meanwhile, and so keep their order.
func (v *versionCheck) beforeStream(
	ctx context.Context, stream *grpc.StreamDesc, connection *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := v.pass(ctx, connection); err != nil {
		return nil, err
	}
	return open(ctx, stream, connection, method, options...)
}
