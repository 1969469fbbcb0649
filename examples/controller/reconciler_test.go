package main

import (
	"errors"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	coterie "coterie.dev/client/go"
	"coterie.dev/examples/controller/sharding"
)

var key = client.ObjectKey{Namespace: "default", Name: "world"}

type ownershipFunc func() bool

func (f ownershipFunc) IsHeld() bool       { return f() }
func (ownershipFunc) Token() coterie.Token { return 1 }

func held() bool { return true }

// newStore returns an API server or a cache with one new Greeting.
func newStore() client.Client {
	greeting := &Greeting{
		ObjectMeta: ctrl.ObjectMeta{Namespace: key.Namespace, Name: key.Name, Generation: 1},
		Spec:       GreetingSpec{Recipient: "world"},
	}
	return fake.NewClientBuilder().WithScheme(newScheme()).WithObjects(greeting).WithStatusSubresource(greeting).Build()
}

// staleClient reads from a cache that never changes, and writes to the server.
type staleClient struct {
	client.Client
	server client.Client
}

func (c staleClient) Status() client.SubResourceWriter { return c.server.Status() }

func reconcileIn(t *testing.T, pod string, server client.Client, isHeld ownershipFunc) error {
	reconciler := GreetingReconciler{Client: staleClient{newStore(), server}, APIReader: server, Pod: pod}
	_, err := reconciler.Reconcile(sharding.NewContext(t.Context(), isHeld), ctrl.Request{NamespacedName: key})
	return err
}

func expectStatus(t *testing.T, server client.Client, want GreetingStatus) {
	t.Helper()
	var greeting Greeting
	if err := server.Get(t.Context(), key, &greeting); err != nil || greeting.Status != want {
		t.Fatalf("got %+v and %v, want %+v", greeting.Status, err, want)
	}
}

func TestANewOwnerWithAStaleCacheDoesNotRepeatTheWork(t *testing.T) {
	server := newStore()

	for _, pod := range []string{"former", "next"} {
		if err := reconcileIn(t, pod, server, held); err != nil {
			t.Fatal(err)
		}
	}

	expectStatus(t, server, GreetingStatus{Message: "Hello, world", ReconciledBy: "former", ObservedGeneration: 1})
}

func TestAnOwnerThatWasPausedBeforeItsCheckWritesNothing(t *testing.T) {
	server := newStore()

	err := reconcileIn(t, "former", server, func() bool { return false })

	if !errors.Is(err, coterie.ErrOwnershipEnded) {
		t.Fatalf("got %v, want the end of the ownership", err)
	}
	expectStatus(t, server, GreetingStatus{})
}

func TestAnOwnerThatWasPausedAfterItsCheckCannotOverwriteItsSuccessor(t *testing.T) {
	server := newStore()

	err := reconcileIn(t, "former", server, func() bool {
		if err := reconcileIn(t, "next", server, held); err != nil {
			t.Fatal(err)
		}
		return true
	})

	if !apierrors.IsConflict(err) {
		t.Fatalf("got %v, want a conflict", err)
	}
	expectStatus(t, server, GreetingStatus{Message: "Hello, world", ReconciledBy: "next", ObservedGeneration: 1})
}
