package probation

import (
	"math"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Both readers take a record that they cannot decode for an empty one, so only the content shows a break.
func TestSearchAfterARetryOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/shop.tar.zst")
	kv := recordstest.Holding(f.Values("/atoll/fleet/"))

	s, err := load(t.Context(), kv, math.MaxUint64)
	f.Must(err)
	if s.Search == nil || !strings.Contains(s.Search.Reason, "check sale fails") {
		t.Errorf("the search is %+v", s.Search)
	}
	undone := s.undone("till")
	if len(undone) != 1 {
		t.Fatalf("%d changes of the till are taken back, want 1", len(undone))
	}
	till := undone[0]
	if s.suspectOf(till).Standing != takenBack || !till.Activated {
		t.Errorf("the change is %+v, of the suspect %+v", till, s.suspectOf(till))
	}
	if s.releases[till.From] == nil || s.releases[till.To] == nil {
		t.Errorf("the search cannot go between %s and %s with the releases %v", till.From, till.To, s.releases)
	}

	retries, err := records.ReadRetries(t.Context(), kv)
	f.Must(err)
	if len(retries.Requests) != 1 || retries.Requests["till"] == 0 {
		t.Errorf("the retries are %v", retries.Requests)
	}
}
