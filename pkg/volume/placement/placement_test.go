package placement_test

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/record"
)

const size = 1 << 30

// site reads "n1 n2:out n3:full".
func site(text string) (servers placement.Servers) {
	for field := range strings.FieldsSeq(text) {
		name, state, _ := strings.Cut(field, ":")
		s := placement.Server{Name: name, Answers: true, RoomBytes: 10 * size}
		switch state {
		case "full":
			s.RoomBytes = size - 1
		case "old":
			s.Answers = false
		case "silent":
			s.Answers, s.Liveness = false, placement.Silent
		case "out":
			s.Answers, s.Liveness = false, placement.Out
		}
		servers = append(servers, s)
	}
	return servers
}

func volume(owner, nodes, current string) record.Record {
	return record.Record{ID: "v", Size: size, Owner: owner, Epoch: 5, Stamp: 5, Nodes: strings.Fields(nodes), Current: strings.Fields(current)}
}

func TestInitial(t *testing.T) {
	for _, row := range []struct{ name, servers, preferred, want, refusal string }{
		{name: "the preferred server owns", servers: "n1 n2 n3", preferred: "n2", want: "n2 n1 n3"},
		{name: "one server", servers: "n1", preferred: "n1", want: "n1"},
		{name: "an agent was preferred", servers: "n1 n2 n3", preferred: "till", want: "n1 n2 n3"},
		{name: "one is away", servers: "n1 n2:out n3", preferred: "n1", want: "n1 n3"},
		{name: "a fourth stands in for a full one", servers: "n1:full n2 n3 n4", preferred: "n1", want: "n2 n3 n4"},
		{name: "one of three is full", servers: "n1 n2:full n3", preferred: "n1", refusal: "server n2 has room for"},
		{name: "two run an older release", servers: "n1 n2:old n3:old", preferred: "n1", refusal: "1 of 3 answer"},
		{name: "no members are known", refusal: "0 of 0 answer"},
	} {
		nodes, err := placement.Initial(site(row.servers), row.preferred, size)
		if got := strings.Join(nodes, " "); got != row.want || (err != nil && !strings.Contains(err.Error(), row.refusal)) {
			t.Errorf("%s: got %q, %v", row.name, got, err)
		}
	}
}

func TestAdjust(t *testing.T) {
	for _, row := range []struct {
		name, servers string
		record        record.Record
		verified      string // by the engine; the record's current copies if empty
		unverified    bool
		want          string
	}{
		{name: "all is well", servers: "n1 n2 n3 n4", record: volume("n1", "n1 n2 n3", "n1 n2 n3"), want: "n1 n2 n3"},
		{name: "a site of one grows", servers: "n1 n2 n3", record: volume("n1", "n1", "n1"), want: "n1 n2 n3"},
		{name: "not onto a full disk or an old release", servers: "n1 n2:full n3:old", record: volume("n1", "n1", "n1"), want: "n1"},
		{name: "a dead member keeps its place", servers: "n1 n2 n3:out n4", record: volume("n1", "n1 n2 n3", "n1 n2"), want: "n1 n2 n3"},
		{name: "a removed node is replaced", servers: "n1 n2 n4", record: volume("n1", "n1 n2 n3", "n1 n2"), want: "n1 n2 n4"},
		{name: "a removed node that still mirrors goes", servers: "n1 n2", record: volume("n1", "n1 n2 n3", "n1 n2 n3"), want: "n1 n2"},
		{name: "but not while it is the second copy", servers: "n1 n2", record: volume("n1", "n1 n2 n3", "n1 n3"), want: "n1 n2 n3"},
		{name: "nor for a blank disk that the record lists", servers: "n1 n2", record: volume("n1", "n1 n2 n3", "n1 n2 n3"), verified: "n1 n3", want: "n1 n2 n3"},
		{name: "nor after a restore", servers: "n1 n2", record: volume("n1", "n1 n2 n3", "n1 n2"), unverified: true, want: "n1 n2 n3"},
		{name: "never down to one copy", servers: "n1", record: volume("n1", "n1 n2", "n1"), want: "n1 n2"},
		{name: "an owner without a copy gets one", servers: "n1 n2 n3 n4", record: volume("n4", "n1 n2 n3", "n1 n2 n3"), want: "n1 n2 n3 n4"},
		{name: "the fourth copy goes when all are current", servers: "n1 n2:full n3 n4", record: volume("n4", "n1 n2 n3 n4", "n1 n2 n3 n4"), want: "n1 n3 n4"},
		{name: "a stale one goes first", servers: "n1 n2:full n3 n4", record: volume("n4", "n1 n2 n3 n4", "n1 n2 n4"), want: "n1 n2 n4"},
	} {
		r, current := row.record, strings.Fields(cmp.Or(row.verified, strings.Join(row.record.Current, " ")))
		r.Unverified = row.unverified
		for range 10 {
			r = placement.Adjust(r, site(row.servers), current, size)
		}
		if got := strings.Join(r.Nodes, " "); got != row.want || r.Validate() != nil || r.Generation > 3 {
			t.Errorf("%s: got %q after %d changes, want %q", row.name, got, r.Generation, row.want)
		}
	}
}

func TestSurvive(t *testing.T) {
	stamped := record.Marks{Promised: 5, Stamp: 5}
	for _, row := range []struct {
		name, servers string
		record        record.Record
		marks         record.Marks
		alone         bool
	}{
		{"the survivor is current", "n1", volume("n2", "n1 n2 n3", "n1 n2 n3"), stamped, true},
		{"new servers have joined already", "n1 n4 n5", volume("n2", "n1 n2 n3", "n1 n2"), stamped, true},
		{"the survivor is behind", "n1", volume("n2", "n1 n2 n3", "n2 n3"), record.Marks{Promised: 3, Stamp: 3}, false},
		{"the survivor has a blank disk", "n1", volume("n2", "n1 n2 n3", "n1 n2 n3"), record.Marks{}, false},
		{"the others are dead but members", "n1 n2:out n3:out", volume("n1", "n1 n2 n3", "n1 n2 n3"), stamped, false},
		{"the datastore was restored", "n1", volume("n1", "n1 n2 n3", "n1 n2 n3").Restored(), stamped, false},
	} {
		got := placement.Survive(row.record, site(row.servers), "n1", row.marks)
		if (row.alone && (got.Owner != "n1" || !slices.Equal(got.Current, []string{"n1"}) || got.MinCopies() != 1)) || (!row.alone && !got.Equal(row.record)) {
			t.Errorf("%s: got %+v", row.name, got)
		}
	}
}

func TestOwnerAndTakeover(t *testing.T) {
	all := volume("n1", "n1 n2 n3", "n1 n2 n3")
	for _, row := range []struct {
		name, servers string
		record        record.Record
		mounted       bool
		owner         string // that the leader chooses
		refusal       string // when a pod asks on n3
	}{
		{"idle on a live node", "n1 n2 n3", all, false, "n1", ""},
		{"mounted on a live node", "n1 n2 n3", all, true, "n1", "mounted on node n1"},
		{"mounted while atoll restarts", "n1:old n2 n3", all, true, "n1", "mounted on node n1"},
		{"idle on a silent node", "n1:silent n2 n3", all, false, "n2", ""},
		{"mounted on a silent node", "n1:silent n2 n3", all, true, "n1", "may still serve it"},
		{"mounted on a dead node", "n1:out n2 n3", volume("n1", "n1 n2 n3", "n1 n3"), true, "n3", ""},
		{"a till that went on alone", "n1:out n2 n3", volume("n1", "n1 n2 n3", "n1"), true, "n1", "only the copy on n1"},
		{"that till was removed", "n2 n3", volume("n1", "n1 n2 n3", "n1"), true, "n2", ""},
	} {
		if got := placement.Owner(row.record, row.mounted, site(row.servers)); got != row.owner {
			t.Errorf("%s: the owner is %s, want %s", row.name, got, row.owner)
		}
		err := placement.CheckTakeover(row.record, row.mounted, site(row.servers), "n3")
		if (err == nil) != (row.refusal == "") || (err != nil && !strings.Contains(err.Error(), row.refusal)) {
			t.Errorf("%s: the takeover gives %v, want %q", row.name, err, row.refusal)
		}
	}
}

func TestCheckGrowth(t *testing.T) {
	r := volume("n1", "n1 n2 n3", "n1 n2")
	if err := placement.CheckGrowth(r, site("n1 n2 n3:out n4:full"), 2*size); err != nil {
		t.Errorf("with room on the placed servers that answer: %v", err)
	}
	if err := placement.CheckGrowth(r, site("n1 n2:full n3"), 2*size); !errors.Is(err, api.ErrNoSpace) {
		t.Errorf("with a full server: %v", err)
	}
}
