package coterietest_test

import (
	"context"
	"testing"

	coterie "coterie.dev/client/go"
	"coterie.dev/client/go/coterietest"
)

func TestWorkStopsAndResumesWithTheLead(t *testing.T) {
	sidecar := coterietest.Start(t)
	started, stopped := make(chan coterie.Term, 2), make(chan coterie.Term, 2)
	work := func(ctx context.Context, term coterie.Term) error { // stands for your code
		started <- term
		<-ctx.Done()
		stopped <- term
		return nil
	}
	go sidecar.Client().Group("workers").Lead(context.Background(), coterie.JoinOptions{}, work)
	first := <-started

	rival := sidecar.TakeLead("workers")
	<-stopped

	sidecar.ReturnLead("workers")
	if second := <-started; first >= rival || rival >= second {
		t.Fatalf("the terms do not rise: %d, %d, %d", first, rival, second)
	}
}
