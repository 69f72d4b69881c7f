package hub_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

func (c *clone) commitHash(files map[string]string) string {
	c.commit("a change", files)
	return strings.TrimSpace(c.git("rev-parse", "HEAD"))
}

func expectWait(t *testing.T, code int, want string, args ...string) {
	t.Helper()
	expectCommand(t, code, want, append([]string{"rollout", "show", "--wait", "--timeout", "1m"}, args...)...)
}

// startWait returns once the command has printed waiting. finish requires its exit code and a text.
func startWait(t *testing.T, commit, waiting string) (finish func(code int, want string)) {
	t.Helper()
	var out buffer
	exit := make(chan int, 1)
	go func() {
		exit <- cli.Main(t.Context(), cli.Streams{Out: &out, Err: &out}, []string{
			"atoll", "fleet", "rollout", "show", "--wait", "--timeout", "2m", "--kubeconfig", filepath.Join(shared.dir, "admin.kubeconfig"), commit,
		})
	}()
	eventually(t, waiting, func() string {
		if !strings.Contains(out.String(), waiting) {
			return "output: " + out.String()
		}
		return ""
	})
	return func(code int, want string) {
		t.Helper()
		if got := <-exit; got != code || !strings.Contains(out.String(), want) {
			t.Fatalf("exit code %d, want %d and %q:\n%s", got, code, want, &out)
		}
	}
}

// A hosted Source plays the Git host from which the hub pulls a team's repository.
func TestWaitForAPulledCommit(t *testing.T) {
	slowtest.Skip(t)
	f := newTeamFleet(t, "pulled")
	defer f.dissolve()
	createSource(t, "pulled-host", api.SourceSpec{Type: "Hosted", Branch: "prod"})
	awaitSource(t, "pulled-host", "NotReleased", "", "")
	host := newClone(t)
	host.git("remote", "add", "hub", userURL(t, "pulled-ci", "atoll-fleet-editor", "pulled-host"))
	checktest.Must(shared.kube.CoreV1().Secrets("atoll-fleet").Create(t.Context(), &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "pulled-host"}, Data: map[string][]byte{"password": []byte(host.token()), "ca.crt": shared.config.CAData},
	}, metav1.CreateOptions{}))
	hours := 0
	pull := func() {
		host.git("push", "-f", "hub", "main:prod")
		hours++ // a changed spec is pulled at once
		checktest.NoError(t, patchSourceSpec("pulled-a",
			fmt.Sprintf(`{"type":"Git","url":"%s/git/pulled-host","branch":"prod","secretRef":"pulled-host","interval":"%dh"}`, shared.url, hours)))
	}

	skipped, head := host.commitHash(f.app("points", "a", "points-1")), host.commitHash(f.app("points", "a", "points-2"))
	expectCommand(t, 1, "add --wait", "rollout", "show", head)
	finish := startWait(t, skipped[:7], "waiting for the hub")
	pull()
	finish(0, "Done")
	first := awaitSource(t, "pulled-a", "Ready", "", "").Release
	f.rollOut("b", "signs", "signs-1")
	expectPatterns(t, f.a.command("rollout show --wait --timeout 1m "+skipped), "is in release "+first+"\n", "Done")
	expectWait(t, 0, `"release": "`+first+`"`, head, "-o", "json")

	innocent, bad := host.commitHash(f.app("points", "a", "points-3")), host.commitHash(f.app("points", "b", "points-3"))
	finish = startWait(t, bad, "waiting for the hub")
	pull()
	finish(3, "pulled-b is not a namespace of team pulled-a")
	expectWait(t, 3, "arrived with "+bad[:12], innocent)
	refusal := "source pulled-a: the hub refused commit " + bad[:12]
	expectCommand(t, 0, refusal, "status")
	expectCommand(t, 0, refusal, "status", "--watch")
	expectPatterns(t, f.a.command("status"), refusal)
	if out := f.b.command("status"); strings.Contains(out, "pulled-a") {
		t.Errorf("a team sees another's refusal:\n%s", out)
	}

	// The fix arrives in a merge, whose branch forked before the released commit.
	host.commitHash(f.app("points", "a", "points-4"))
	host.git("checkout", "-qb", "side", skipped)
	side := host.commitHash(map[string]string{"README.md": "points"})
	host.git("checkout", "-q", "main")
	host.git("merge", "--no-edit", "side")
	finish = startWait(t, side, refusal)
	pull()
	finish(0, "Done")
	expectWait(t, 0, "Done", innocent)
	expectWait(t, 0, "is in release "+first, skipped)

	// A commit beyond the limits reaches no check, and a reset of the branch brings no new commit.
	huge := host.commitHash(map[string]string{"README.md": "more"})
	checktest.NoError(t, patchSourceSpec("pulled-a", `{"maxBytes":100}`))
	pull()
	expectWait(t, 3, "raise spec.maxBytes", huge)
	host.git("reset", "-q", "--hard", "HEAD~")
	pull()
	eventually(t, "the end of the refusal", func() string {
		if out := f.a.command("status"); strings.Contains(out, "source pulled-a") {
			return out
		}
		return ""
	})
}

func TestWaitForOneCommitAmongOthers(t *testing.T) {
	slowtest.Skip(t)
	f := newTeamFleet(t, "among")
	defer f.dissolve()
	f.rollOut("b", "signs", "signs-1")
	broken := f.b.commitHash(f.app("signs", "b", "broken-on-purpose"))
	f.b.release()
	expectWait(t, 3, "Halted", broken)

	gated := f.platform.commitHash(map[string]string{
		"till/config.yaml": teamConfig("till-2"), "fleet.yaml": strings.Replace(f.fleetFile(""), "count: 1", "count: 1, approval: true", 1),
	})
	name := f.platform.release()
	expectWait(t, 0, "AwaitingApproval", gated, "--wave", "canary")
	expectWait(t, 0, "AwaitingApproval", name, "--wave", "1")
	expectWait(t, 2, "choose among canary", gated, "--wave", "canray")
	expectCommand(t, 2, "add --wait", "rollout", "show", gated, "--wave", "1")
	expectCommand(t, 1, "stopped waiting", "rollout", "show", gated, "--wait", "--wave", "2", "--timeout", "2s")
	finishGated := startWait(t, gated, "AwaitingApproval")

	empty := f.a.commitHash(map[string]string{"README.md": "points"})
	f.a.release()
	expectWait(t, 0, "nothing to roll out", empty)
	expectPatterns(t, f.a.command("rollout show --wait --timeout 1m "+empty), "nothing to roll out")

	replaced := f.a.commitHash(f.app("points", "a", "points-1"))
	f.a.release()
	finish := startWait(t, replaced, "AwaitingApproval")
	held := f.a.commitHash(f.app("points", "a", "points-2"))
	successor := f.a.release()
	finish(3, successor)
	steer(t, successor+"-points", map[string]any{"hold": true})
	expectWait(t, 3, "Held", held, "--wave", "1")

	refused := f.a.commitHash(f.app("points", "b", "points-3"))
	f.a.pushRefused("not a namespace", "main")
	expectWait(t, 3, "the hub refused", refused)

	steer(t, name, map[string]any{"promote": 1})
	finishGated(0, "Done")

	// The rollout goes on with one app, but the commit will never run as a whole.
	both := f.platform.commitHash(map[string]string{
		"till/config.yaml": teamConfig("till-3"), "scale/app.yaml": "{}\n", "scale/config.yaml": keptMap("scale", "grams"),
	})
	f.platform.release()
	finish = startWait(t, both, "AwaitingApproval")
	f.platform.commitHash(map[string]string{"till/config.yaml": teamConfig("till-4")})
	finish(3, "till is replaced by "+f.platform.release())

}

func TestSuccessNeedsASite(t *testing.T) {
	c := fleetClone(t, "untried")
	push := func(text string) (commit, release string) {
		commit = c.commitHash(map[string]string{"till/app.yaml": "{}\n", "till/config.yaml": teamConfig(text)})
		return commit, c.release()
	}
	nowhere, _ := push("till-1")
	expectWait(t, 0, "Done", nowhere)

	makeSite(t, "untried-dark", "hills")
	first, name := push("till-2")
	expectCommand(t, 1, "--allow-untried", "rollout", "show", name, "--wait", "--timeout", "5s")
	expectWait(t, 0, "1 offline", first, "--allow-untried")
	expectCommand(t, 2, "add --wait", "rollout", "show", first, "--allow-untried")
	finishCommit, finishRollout := startWait(t, first, "until a site has tried"), startWait(t, name, "until a site has tried")
	second, successor := push("till-3")
	finishCommit(3, "till is replaced by "+successor)
	finishRollout(3, "till is replaced by "+successor)

	finish := startWait(t, second, "until a site has tried")
	simulate(t, "untried", 1)
	finish(0, "1 healthy")
}
