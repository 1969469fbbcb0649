package coterie

import (
	"context"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// TermRecord describes one term of a group.
type TermRecord struct {
	Term   Term
	Leader MemberID
	// Sidecar is the name of the leader's sidecar.
	Sidecar string
	// Elected and Ended limit the term. Ended is the zero time while the term lasts.
	Elected, Ended time.Time
	// Cause says why the term ended, such as "session_expired" or "stepped_down". It is empty while the term lasts.
	Cause string
	// Reason is the text with which the leader was asked to step down, or was evicted.
	Reason string
}

// Terms reads the group's last terms, the latest first.
func (g *Group) Terms(ctx context.Context) ([]TermRecord, error) {
	listed, err := g.client.groups.ListTerms(ctx, &wire.ListTermsRequest{Group: g.name, PartitionGroup: g.partitionGroup})
	if err != nil {
		return nil, err
	}
	return convertAll(listed.Terms, termRecord), nil
}

func termRecord(record *wire.TermRecord) TermRecord {
	return TermRecord{
		Term: Term(record.Term), Leader: MemberID(record.Leader), Sidecar: record.Sidecar,
		Elected: optionalTime(record.ElectedMs), Ended: optionalTime(record.EndedMs),
		Cause: record.Cause, Reason: record.Reason,
	}
}
