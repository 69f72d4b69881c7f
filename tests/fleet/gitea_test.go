package fleet_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// awaitStatus waits until a commit's present status matches, and returns how many statuses the commit has had.
func (g *gitea) awaitStatus(commit, pattern string) int {
	g.t.Helper()
	var combined struct {
		Statuses []struct {
			ID                           int // counts the statuses of one commit
			Context, Status, Description string
			Link                         string `json:"target_url"`
		}
	}
	eventually(g.t, 2*time.Minute, "the status "+pattern, func() error {
		err := g.call(http.MethodGet, "/repos/ann/shops/commits/"+commit+"/status", "", &combined)
		if err == nil && !regexp.MustCompile("atoll/fleet "+pattern).MatchString(fmt.Sprint(combined)) {
			return fmt.Errorf("the commit has %v", combined)
		}
		return err
	})
	g.t.Log(commit[:7], combined.Statuses)
	return combined.Statuses[0].ID
}

func TestCommitStatusesAtGitea(t *testing.T) {
	tier.Soak(t, 2*time.Minute, tier.Gitea)
	g, h := startGitea(t), newHub(t, porttest.Reserve(t).String())
	h.listen = h.address
	h.start()
	simulate(h, "shop", 3)
	w := newWorktree(h, "ann")
	w.commit("first", first())
	g.feed(w)
	head := func() string { return strings.TrimSpace(w.git("rev-parse", "HEAD")) }
	patch := func(spec string) {
		h.kubectl("patch", "source", "fleet", "--type", "merge", "-p", `{"spec": `+spec+`}`)
	}
	hours := 0
	merge := func(files map[string]string) string {
		w.commit("a change", files)
		w.git("push", "origin", "main")
		hours++ // a changed spec is pulled at once
		patch(fmt.Sprintf(`{"interval": "%dh"}`, hours))
		return head()
	}
	awaitProblem := func(want string) {
		eventually(t, 2*time.Minute, want, func() error {
			out, err := h.ask("fleet", "source", "list")
			if err == nil && !strings.Contains(out, want) {
				return fmt.Errorf("the list is\n%s", out)
			}
			t.Log(out)
			return err
		})
	}

	patch(`{"commitStatus": {"provider": "Gitea"}}`) // with the token that may only read
	awaitProblem("try: store a token that may write commit statuses")
	dir := t.TempDir()
	noError(t, os.WriteFile(dir+"/status-token", []byte(g.newToken("write:repository")+"\n"), 0o600))
	steps := strings.Replace(manualBlock("commit-statuses.md", "sh"), "status-token", "status-token --from-file ca.crt="+g.caFile(), 1)
	runManual(t, dir, steps, "KUBECONFIG="+h.kubeconfig())
	initial := head()
	posts := g.awaitStatus(initial, "success r-000001 is done "+h.url()+"/ui/rollouts/r-000001")

	g.awaitStatus(merge(map[string]string{"fleet.yaml": "fleet: 1\nstratgy: {}\n"}), "failure refused: .*fleet.yaml:2.*/ui/sources")
	broken := merge(map[string]string{
		"fleet.yaml": "fleet: 1\nstrategy: {waves: [{count: 1, approval: true}], halt: {failures: 1}}\n", "shop/settings.yaml": settings(badText),
	})
	g.awaitStatus(broken, "failure r-000002 is halted in wave 1 of 2")
	overtaken := merge(map[string]string{"shop/settings.yaml": settings("2")})
	g.awaitStatus(overtaken, "pending r-000003 awaits approval")
	fixed := merge(map[string]string{"shop/settings.yaml": settings("3")})
	g.awaitStatus(fixed, "pending r-000004 awaits approval")
	g.awaitStatus(overtaken, "error r-000003 was replaced")

	// The rollout ends while the Git host hangs, and the hub is killed before it could say so.
	noError(t, g.server.Process.Signal(syscall.SIGSTOP))
	h.atoll("fleet", "rollout", "promote", "--reason", "test", "r-000004")
	h.atoll("fleet", "rollout", "show", "--wait", fixed)
	awaitProblem("the hub keeps trying")
	h.stop(syscall.SIGKILL)
	noError(t, g.server.Process.Signal(syscall.SIGCONT))
	h.start()
	g.awaitStatus(fixed, "success r-000004 is done")

	h.atoll("fleet", "rollout", "undo", "--reason", "test", "r-000004")
	g.awaitStatus(fixed, "failure r-000004 is undone")
	g.awaitStatus(merge(map[string]string{"README.md": "shops"}), "success r-000005 has nothing to roll out")
	g.awaitStatus(broken, "failure r-000002 is halted")
	if now := g.awaitStatus(initial, "success"); now != posts {
		t.Errorf("the first commit has %d statuses, and had %d when it was done", now, posts)
	}
	// The hub's outbox relies on this answer for a commit that a force push has removed.
	err := g.call(http.MethodPost, "/repos/ann/shops/statuses/"+strings.Repeat("1", 40), `{"state": "success"}`, nil)
	t.Log(err)
	expectMatch(t, fmt.Sprint(err), "^(400|404|422|500) ")
}
