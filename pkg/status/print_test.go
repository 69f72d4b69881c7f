package status_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/status"
)

func TestPrint(t *testing.T) {
	const (
		node     = "server n1 at 10.0.0.1, atoll v1, up 0s\n"
		ok       = "OK: this node works\n" + node
		degraded = "DEGRADED: this node is running, but there are problems that need attention\n" + node
		notOK    = "NOT OK: this node is not healthy\n" + node
		noRoom   = "0/3 nodes are available: 3 Insufficient cpu"
		tail     = ". no new claims to deallocate, preemption: 0/3 nodes are available: 3 Preemption is not helpful for scheduling."
	)
	problem := func(s status.Severity, text, remedy string) status.Problem {
		return status.Problem{Severity: s, Text: text, Remedy: remedy}
	}
	pos := status.Workload{Kind: "Deployment", Namespace: "shop", Name: "pos", Pod: "pos-1", Cause: noRoom + tail}
	for _, row := range []struct {
		name     string
		problems []status.Problem
		down     []status.Workload
		want     string
	}{
		{name: "healthy", want: ok},
		{name: "a note stays OK", problems: []status.Problem{problem(status.Note, "cordoned", "")}, want: ok + "\nnote: cordoned\n"},
		{
			name:     "no quorum is not OK",
			problems: []status.Problem{problem(status.Degraded, "the site has no quorum", "switch on")},
			want:     degraded + "\ndegraded: the site has no quorum\nTry: switch on\n",
		},
		{
			name: "a workload is down",
			down: []status.Workload{pos},
			want: degraded + "\ndegraded: Deployment/shop/pos is down: " + noRoom + "\nTry: run `atoll kubectl -n shop describe pod pos-1`\n",
		},
		{
			name:     "a workload that an app's problem names is not repeated",
			problems: []status.Problem{problem(status.Degraded, "app pos is rolledBack: Deployment/shop/pos: "+noRoom+tail+"; back at r-1", "")},
			down:     []status.Workload{pos},
			want:     degraded + "\ndegraded: app pos is rolledBack: Deployment/shop/pos: " + noRoom + "; back at r-1\n",
		},
		{
			name:     "a scheduler message that was truncated",
			problems: []status.Problem{problem(status.Degraded, noRoom+". preemption: 0/3 nodes are avail", "")},
			want:     degraded + "\ndegraded: " + noRoom + "\n",
		},
		{
			name:     "worst first",
			problems: []status.Problem{problem(status.Note, "c", ""), problem(status.Degraded, "b", ""), problem(status.Failing, "a", "")},
			want:     notOK + "\nfailing: a\n\ndegraded: b\n\nnote: c\n",
		},
		{
			name:     "a cause that two sources report keeps the worst severity, the context and the remedy",
			problems: []status.Problem{problem(status.Degraded, "join: token expired", "renew it"), problem(status.Failing, "token expired", "")},
			want:     notOK + "\nfailing: join: token expired\nTry: renew it\n",
		},
		{
			name:     "a shared remedy is printed once",
			problems: []status.Problem{problem(status.Failing, "dns is starting", "wait"), problem(status.Failing, "kubelet is starting", "wait")},
			want:     notOK + "\nfailing: dns is starting\nfailing: kubelet is starting\nTry: wait\n",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			r := status.Report{
				Role: "server", Node: "n1", Address: "10.0.0.1", Version: "v1", Problems: row.problems, Down: row.down,
				Components: []run.Status{{Name: "containerd", State: run.Ready}},
			}
			r.Conclude()
			var short, verbose strings.Builder
			status.Print(&short, r)
			if short.String() != row.want {
				t.Errorf("got:\n%swant:\n%s", short.String(), row.want)
			}
			status.PrintVerbose(&verbose, r)
			if table, ok := strings.CutPrefix(verbose.String(), row.want); !ok || !strings.Contains(table, "containerd") {
				t.Errorf("verbose:\n%s", verbose.String())
			}
		})
	}
}
