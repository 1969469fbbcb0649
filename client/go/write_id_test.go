package coterie

import (
	"context"
	"errors"
	"regexp"
	"testing"
	"time"
)

func TestRequestIDsAreVersion7AndIncreaseWhileTheClockStandsStill(t *testing.T) {
	form := regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)
	var clock uuidClock
	at := time.UnixMilli(0x0123456789ab)
	last := clock.next(at).String()
	if last[:13] != "01234567-89ab" {
		t.Errorf("%s does not begin with its time", last)
	}
	for range 10_000 {
		next := clock.next(at).String()
		if next <= last || !form.MatchString(next) {
			t.Fatalf("%s came after %s", next, last)
		}
		last = next
	}
}

func TestADelayedWriteStaysWithinTheDeduplicationWindow(t *testing.T) {
	var ids clientIDSlots
	heldUp := ids.mint(wallClock)
	beside := 1
	for range 1_000 {
		next := ids.mint(wallClock)
		if next.client == heldUp.client {
			beside++
		}
		ids.finish(next)
	}
	if beside != spanMax {
		t.Errorf("%d requests used the delayed write's client ID, not %d", beside, spanMax)
	}
	if len(ids.slots) != 2 {
		t.Errorf("%d client IDs are in use", len(ids.slots))
	}
	ids.finish(heldUp)
	if ids.mint(wallClock).client != heldUp.client {
		t.Error("a client ID is not reused after its requests have finished")
	}
}

func TestRequestIDsFollowACorrectedClockUnderANewClientID(t *testing.T) {
	const nowMs = 0x0123456789ab
	var ids clientIDSlots
	mintAt := func(ms int64) writeID { return ids.mint(func() time.Time { return time.UnixMilli(ms) }) }

	ahead, slightlyBack := mintAt(nowMs+clockBackMsMax+1), mintAt(nowMs+1)
	if slightlyBack.client != ahead.client || slightlyBack.request.String() <= ahead.request.String() {
		t.Errorf("after a small step back, %v follows %v", slightlyBack, ahead)
	}

	corrected := mintAt(nowMs)
	if corrected.client == ahead.client || corrected.request.String()[:13] != "01234567-89ab" {
		t.Errorf("after the correction, %v follows %v", corrected, ahead)
	}

	ids.finish(ahead)
	ids.finish(slightlyBack)
	if next := mintAt(nowMs); next.client != corrected.client || next.request.String() <= corrected.request.String() {
		t.Errorf("after the earlier writes have finished, %v follows %v", next, corrected)
	}
}

func TestACallWithoutASidecarIsUnreachable(t *testing.T) {
	proxy := newFaultProxy(t, 0)
	proxy.set(func() { proxy.rejects = true })
	client := dialTo(t, proxy.endpoint)
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err := client.Map(name(t)).Put(ctx, "key", nil)
	if !errors.Is(err, ErrUnreachable) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Put returned %v", err)
	}
	short, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if _, err = client.Group(name(t)).Join(short, JoinOptions{}); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Join returned %v", err)
	}
	mustFail(t, client.Map(name(t)).RateLimiter("key", 1, time.Second).Acquire(briefly(t), 1), ErrUnreachable)
}

func TestAnEndpointIsAnAddressOrASocket(t *testing.T) {
	for _, endpoint := range []string{"localhost:7300", "https://localhost:7300", ""} {
		if _, err := Dial(endpoint); !errors.Is(err, ErrEndpointInvalid) {
			t.Errorf("%q gives %v", endpoint, err)
		}
	}
	t.Setenv("COTERIE_ENDPOINT", "wrong")
	t.Setenv("COTERIE_SOCKET", cluster.sockets[0])
	client, err := FromEnv()
	must(t, err)
	defer client.Close()
	_, err = client.Group(name(t)).Create(within(t), nil)
	must(t, err)
}
