package coterie

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

//	callers ─▶ queue ─▶ sender: one batch of all that fits the window ─▶ sidecar
//	   ▲                   │                                               │
//	   └───── done ───── sent ◀──────────── receiver ◀───── results ───────┘
//
// A stream never reconnects. When it breaks, all its operations fail, and their next attempts open another.

const (
	// windowBytes limits the cost of a stream's operations in flight. It is just below the 4 MiB of values at which a
	// sidecar stops reading a stream, which is also the size of its largest batch.
	windowBytes = 4000 << 10
	// operationCostMin makes the window hold at most 1,000 operations. A sidecar stops reading at 1,024.
	operationCostMin = 4 << 10
	// operationBytesMax is the largest request on a stream. No valid request is larger.
	operationBytesMax = 2 << 20
)

func (o *operation) cost() int { return max(len(o.encoded), operationCostMin) }

// streamPool opens the streams of operations that its calls need.
type streamPool struct {
	connection *grpc.ClientConn
	// grows opens another stream when the windows are full. Otherwise, operations queue for one stream.
	grows bool

	mu      sync.Mutex
	streams []*operationStream
}

// enqueue hands an operation to a stream, and returns that stream.
func (p *streamPool) enqueue(op *operation) *operationStream {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, stream := range p.streams {
		if stream.enqueue(op, !p.grows) {
			return stream
		}
	}

	stream := newOperationStream()
	stream.enqueue(op, true)
	p.streams = append(slices.DeleteFunc(p.streams, (*operationStream).isBroken), stream)
	go stream.run(p.connection)
	return stream
}

// close breaks all streams.
func (p *streamPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, stream := range p.streams {
		stream.fail(&Error{Code: ErrDisconnected, Message: "the client was closed", Retry: RetryLater})
	}
}

// operationStream is one call of Operations.Stream, which carries the operations of many callers.
type operationStream struct {
	lifetime context.Context // ends once the stream has broken and its holders know
	end      context.CancelFunc
	wake     chan struct{} // tells the sender to look for work
	isShared atomic.Bool   // whether several operations were in flight when the last results arrived

	mu                   sync.Mutex
	queue                []*operation
	sent                 map[uint64]*operation // by ID, until the result arrives, even if the caller has given up
	queuedCost, sentCost int
	cancels              []uint64 // the IDs of sent operations that the sidecar has yet to be told to cancel
	lastID               uint64
	holders              map[streamHolder]struct{}
	broken               *Error
}

// streamHolder holds something that ends with a stream.
type streamHolder interface {
	// streamBroke is called with the stream's mutex, before the stream is closed.
	streamBroke(cause *Error)
}

func newOperationStream() *operationStream {
	lifetime, end := context.WithCancel(context.Background())
	return &operationStream{
		lifetime: lifetime, end: end, wake: make(chan struct{}, 1),
		sent: map[uint64]*operation{}, holders: map[streamHolder]struct{}{},
	}
}

// enqueue adds an operation, unless the stream is broken, or the operation would have to wait and must not.
func (s *operationStream) enqueue(op *operation, mayWait bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil || !mayWait && s.queuedCost+s.sentCost+op.cost() > windowBytes {
		return false
	}
	s.queue = append(s.queue, op)
	s.queuedCost += op.cost()
	wake(s.wake)
	return true
}

// abandon withdraws an operation whose caller gives up, or reports that it was sent. Then its done still fires.
func (s *operationStream) abandon(op *operation, isCancellable bool) (wasSent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	op.isAbandoned = true
	if op.id == 0 {
		s.queuedCost -= op.cost()
		op.isWithdrawn, op.encoded = true, nil
	} else if isCancellable && s.sent[op.id] != nil {
		s.cancels = append(s.cancels, op.id)
	}
	wake(s.wake)
	return op.id != 0
}

// attach tells the holder when the stream breaks, or at once if it has.
func (s *operationStream) attach(holder streamHolder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil {
		holder.streamBroke(s.broken)
		return
	}
	s.holders[holder] = struct{}{}
}

func (s *operationStream) detach(holder streamHolder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.holders, holder)
}

func (s *operationStream) isBroken() bool { return s.lifetime.Err() != nil }

// run opens the stream, and receives results until it breaks.
func (s *operationStream) run(connection *grpc.ClientConn) {
	stream, err := wire.NewOperationsClient(connection).Stream(s.lifetime, grpc.ForceCodec(batchCodec{}))
	if err != nil {
		s.fail(fromOpening(err))
		return
	}
	go s.send(stream)

	for {
		var batch []byte
		if err := stream.RecvMsg(&batch); err != nil {
			s.fail(whyBroken(stream, err))
			return
		}
		if !s.deliver(batch) {
			s.fail(&Error{Code: ErrDisconnected, Message: "the sidecar sent malformed results", Retry: RetryLater})
			return
		}
	}
}

// whyBroken returns the error for the operations of a broken stream. Only the rejection of a whole stream, which has no
// header, says that they were not applied.
func whyBroken(stream grpc.ClientStream, err error) *Error {
	failure := fromStatus(err, stream.Trailer())
	if header, _ := stream.Header(); header == nil {
		return failure
	}
	return &Error{Code: ErrDisconnected, Message: "the stream of operations ended: " + failure.Message, Retry: RetryLater}
}

// send sends batches until the stream breaks. Callers do not send, because flow control can block past their deadlines.
func (s *operationStream) send(stream grpc.ClientStream) {
	for {
		select {
		case <-s.wake:
		case <-s.lifetime.Done():
			return
		}
		// The first caller with a new operation wakes the sender, which the scheduler then runs next. Let the other
		// callers that can run add theirs.
		if s.isShared.Load() {
			runtime.Gosched()
		}

		if batch := s.takeBatch(); len(batch) > 0 && stream.SendMsg(&batch) != nil {
			return // the receiver gets the cause
		}
	}
}

// takeBatch encodes the cancellations and the queued operations that fit the window. They then count as sent.
func (s *operationStream) takeBatch() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	count, size := 0, 0
	for _, op := range s.queue {
		if !op.isWithdrawn {
			if s.sentCost+op.cost() > windowBytes {
				break
			}
			s.queuedCost -= op.cost()
			s.sentCost += op.cost()
			size += len(op.encoded) + envelopeBytesMax
		}
		count++
	}

	batch, now := make([]byte, 0, size), time.Now()
	for _, id := range s.cancels {
		batch = appendOperation(batch, id, 0, appendHeader(nil, fieldCancel, 0))
	}
	for _, op := range s.queue[:count] {
		if !op.isWithdrawn {
			s.lastID++
			op.id, s.sent[s.lastID] = s.lastID, op
			batch = appendOperation(batch, op.id, sidecarTimeoutMs(capToDeadline(op.timeout, now, op.deadline)), op.encoded)
		}
	}
	s.queue, s.cancels = slices.Delete(s.queue, 0, count), nil
	return batch
}

// deliver hands a batch of results to their callers, and reports whether it is well formed.
func (s *operationStream) deliver(batch []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isShared.Store(len(s.sent) > 1)
	isValid := readResults(batch, func(id uint64, result result) {
		op := s.sent[id]
		if op == nil {
			return
		}
		delete(s.sent, id)
		s.sentCost -= op.cost()
		op.result = result

		if op.renumber() { // here, because the callers would wake in any order
			s.queue = append(s.queue, op)
			s.queuedCost += op.cost()
		} else {
			op.done <- struct{}{}
		}
	})

	if len(s.queue) > 0 {
		wake(s.wake)
	}
	return isValid
}

// fail tells the holders and the callers that the stream is broken, and only then closes it.
func (s *operationStream) fail(cause *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil {
		return
	}
	s.broken = cause
	for holder := range s.holders {
		holder.streamBroke(cause)
	}

	for _, op := range s.sent {
		s.queue = append(s.queue, op)
	}
	for _, op := range s.queue {
		op.broken = cause
		op.done <- struct{}{}
	}
	s.queue, s.sent, s.holders = nil, nil, nil
	s.end()
}
