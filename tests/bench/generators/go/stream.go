package main

import (
	"context"
	"errors"
	"log"
	"runtime"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
)

// The numbers of fields in coterie.proto.
const (
	fieldItem  = 1 // OperationBatch.operations and ResultBatch.results
	fieldID    = 1 // Operation.id and Result.id
	fieldPut   = 8 // in Operation and Result
	fieldGet   = 9
	fieldMap   = 1 // in PutRequest and GetEntryRequest
	fieldKey   = 3
	fieldValue = 4
)

// bareStream is the least that a Go client of the operation stream must do: it batches the calls of goroutines, and wakes
// each when its result has come. It has no messages, request IDs, retries or limits, and does not decode a result.
type bareStream struct {
	wake     chan struct{}
	channels sync.Pool

	mu      sync.Mutex
	batch   []byte
	lastID  uint64
	waiting map[uint64]chan protowire.Number // gets the field of the result
}

// addresses has the encoded map and key of each entry.
var addresses = sync.OnceValue(func() [][]byte {
	maps, encoded := names("map-%d", mapCount), make([][]byte, keyCount)
	for number, key := range keys() {
		encoded[number] = appendField(appendField(nil, fieldMap, []byte(maps[number%mapCount])), fieldKey, []byte(key))
	}
	return encoded
})

func connectStream(endpoint string) (connection, error) {
	// Fixed windows, as in the SDK, turn off the pings with which gRPC estimates the bandwidth.
	client, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(endpoint, "http://"), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(128<<10), grpc.WithInitialConnWindowSize(4<<20))
	if err != nil {
		return connection{}, err
	}
	stream, err := client.NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/coterie.v1.Operations/Stream", grpc.ForceCodec(rawCodec{}))
	if err != nil {
		return connection{}, err
	}
	bare := &bareStream{wake: make(chan struct{}, 1), waiting: map[uint64]chan protowire.Number{}}
	bare.channels.New = func() any { return make(chan protowire.Number, 1) }
	go bare.send(stream)
	go bare.receive(stream)

	addresses := addresses()
	return connection{
		put: func(ctx context.Context, key int, value []byte) error {
			request := append(make([]byte, 0, 2*valueBytes), addresses[key]...)
			return bare.call(ctx, fieldPut, appendField(request, fieldValue, value))
		},
		get: func(ctx context.Context, key int) error { return bare.call(ctx, fieldGet, addresses[key]) },
	}, nil
}

func (s *bareStream) call(ctx context.Context, field protowire.Number, request []byte) error {
	done := s.channels.Get().(chan protowire.Number)
	s.mu.Lock()
	s.lastID++
	s.waiting[s.lastID] = done
	operation := protowire.AppendTag(make([]byte, 0, 2*valueBytes), fieldID, protowire.VarintType)
	s.batch = appendField(s.batch, fieldItem, appendField(protowire.AppendVarint(operation, s.lastID), field, request))
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}

	select {
	case result := <-done:
		s.channels.Put(done)
		if result != field {
			return errors.New("the sidecar rejected the operation")
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *bareStream) send(stream grpc.ClientStream) {
	for range s.wake {
		runtime.Gosched() // lets the other callers add their operations
		s.mu.Lock()
		batch := s.batch
		s.batch = make([]byte, 0, len(batch))
		s.mu.Unlock()
		if len(batch) > 0 && stream.SendMsg(&batch) != nil {
			return
		}
	}
}

// receive relies on the sidecar's order of fields: a result's ID, and then its response.
func (s *bareStream) receive(stream grpc.ClientStream) {
	for {
		var batch []byte
		if err := stream.RecvMsg(&batch); err != nil {
			log.Fatalf("the stream ended: %v", err)
		}
		s.mu.Lock()
		for len(batch) > 0 {
			result, resultSize := protowire.ConsumeBytes(batch[1:])
			id, idSize := protowire.ConsumeVarint(result[1:])
			field, _, _ := protowire.ConsumeTag(result[1+idSize:])
			s.waiting[id] <- field
			delete(s.waiting, id)
			batch = batch[1+resultSize:]
		}
		s.mu.Unlock()
	}
}

func appendField(message []byte, field protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, field, protowire.BytesType), value)
}

// rawCodec passes encoded messages to and from gRPC, as *[]byte.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(message any) ([]byte, error) { return *message.(*[]byte), nil }

func (rawCodec) Unmarshal(encoded []byte, message any) error {
	*message.(*[]byte) = encoded
	return nil
}
