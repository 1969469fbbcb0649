package coterie

import "testing"

func TestStoppingOnLeaderReturnsAPermanentFailure(t *testing.T) {
	group := dial(t, 0).Group("not/a/name")
	eventually(t, "the failure is returned", func() bool {
		stop := group.OnLeader(within(t), func(MemberID, Term) { t.Error("the callback was called") })
		mustFail(t, group.Barrier(1).Wait(within(t)), ErrInvalidArgument) // meanwhile, the watch fails
		return errorCode(stop()) == ErrInvalidArgument
	})
}
