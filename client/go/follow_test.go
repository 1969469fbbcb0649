package coterie

import "testing"

func TestOnLeaderReportsEachLeaderInOrderAndOutlastsTheGroup(t *testing.T) {
	group, calls := dial(t, 0).Group(name(t)), make(chan Elected, 16)
	expect := func(leader MemberID, term Term) {
		t.Helper()
		if got, want := awaitItem(t, calls), (Elected{Leader: leader, Term: term}); got != want {
			t.Fatalf("got %+v; want %+v", got, want)
		}
	}
	first, next := join(t, group), join(t, group)
	term := leads(t, first)
	stop := dial(t, 1).Group(name(t)).OnLeader(within(t), func(leader MemberID, term Term) {
		calls <- Elected{Leader: leader, Term: term}
		if leader == first.ID() {
			panic("the calls must continue")
		}
	})
	expect(first.ID(), term)
	must(t, first.Leave(within(t)))
	expect(0, term)
	term = leads(t, next)
	expect(next.ID(), term)
	must(t, group.Delete(within(t)))
	expect(0, term)
	last := join(t, group)
	expect(last.ID(), leads(t, last))
	must(t, stop())
}

func TestStoppingOnLeaderReturnsAPermanentFailure(t *testing.T) {
	group := dial(t, 0).Group("not/a/name")
	eventually(t, "the failure is returned", func() bool {
		stop := group.OnLeader(within(t), func(MemberID, Term) { t.Error("the callback was called") })
		mustFail(t, group.Barrier(1).Wait(within(t)), ErrInvalidArgument) // meanwhile, the watch fails
		return errorCode(stop()) == ErrInvalidArgument
	})
}
