package volume_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/cli/volume"
	"github.com/atollhq/atoll/pkg/volume/admin"
)

func shop() []api.Volume {
	problem := &api.Problem{Cause: "n3 does not answer", Remedy: "switch n3 on"}
	return []api.Volume{
		{ID: "a", Namespace: "shop", Claim: "db", State: api.Degraded, SizeBytes: 2 << 30, UsedBytes: 3 << 19, Owner: "n1", Mounted: true, Problem: problem, Copies: []api.Copy{
			{Node: "n1", State: api.Current}, {Node: "n2", State: api.Syncing, SyncedBytes: 1, TotalBytes: 4}, {Node: "n3", State: api.Unreachable},
		}},
		{ID: "b", State: api.Unavailable, Lost: true, SizeBytes: 1 << 30, Problem: problem, Copies: []api.Copy{{Node: "n3", State: api.Unreachable}}},
	}
}

type server struct{ done []string }

func (*server) List(context.Context) ([]api.Volume, error) { return shop(), nil }

func (s *server) Do(_ context.Context, action admin.Action, id string) error {
	s.done = append(s.done, string(action)+" "+id)
	return nil
}

func TestCommands(t *testing.T) {
	for _, row := range []struct{ line, says, does string }{
		{line: "list", says: "shop/db       degraded     2.0 GiB  1.5 MiB  n1          n1 current, n2 syncing 25%, n3 unreachable\n"},
		{line: "list", says: "\nshop/db: n3 does not answer\nTry: switch n3 on\n"},
		{line: "list -o json", says: `"syncedBytes": 1`},
		{line: "list -o yaml", says: "no output format"},
		{line: "recover shop/db", says: "would be gone"},
		{line: "recover --yes shop/db", does: "recover a"},
		{line: "repair --yes a", does: "repair a"},
		{line: "repair --yes db", says: "no replicated volume"},
		{line: "delete b", says: "would be deleted"},
		{line: "delete --yes shop/db", says: "give one ID"},
		{line: "delete --yes b", does: "delete b"},
		{line: "migrate --yes db", says: "NAMESPACE/CLAIM"},
	} {
		var out bytes.Buffer
		s := &server{}
		app := &cli.App{Commands: volume.Commands{Out: &out, Err: &out, Server: s}.All(), ExitErrHandler: func(*cli.Context, error) {}}
		fmt.Fprint(&out, app.RunContext(t.Context(), strings.Fields("volume "+row.line)))
		if !strings.Contains(out.String(), row.says) || strings.Join(s.done, ", ") != row.does {
			t.Errorf("%s does %q and says:\n%s", row.line, s.done, &out)
		}
	}
}

func TestResetSparesVolumesThatWork(t *testing.T) {
	if volumes, _, err := volume.ToReset(shop(), nil); err != nil || len(volumes) != 1 || volumes[0].ID != "b" {
		t.Errorf("without names: %v, %v", volumes, err)
	}
	if volumes, others, err := volume.ToReset(shop(), []string{"b", "shop/local"}); err != nil || len(volumes) != 1 || len(others) != 1 {
		t.Errorf("with names: %v, %v, %v", volumes, others, err)
	}
	if _, _, err := volume.ToReset(shop(), []string{"shop/db"}); err == nil {
		t.Error("a volume that works would be reset")
	}
}

func TestTheLastCurrentCopyIsNotRemoved(t *testing.T) {
	for node, refused := range map[string]bool{"n1": true, "n2": false, "n3": false, "n4": false} {
		if err := volume.CheckRemoval(shop(), node); (err != nil) != refused {
			t.Errorf("%s: %v", node, err)
		}
	}
}
