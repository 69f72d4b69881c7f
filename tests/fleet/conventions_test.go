package fleet_test

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestCLIConventions(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.listen = h.address
	h.start()
	south := simulate(h, "south", 2, "region=south", "simulated=yes")
	simulate(h, "north", 3, "region=north", "simulated=yes")
	w := newWorktree(h, "ann")
	w.commit("first", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": strategyOf(2, 5), "till/till.yaml": text("one")})
	rollout := w.push() + "-till"
	h.awaitRollout(rollout, api.RolloutAwaitingApproval)

	const both = " --sites region=south -l simulated=yes"
	run := "run -f " + kubectlJob(h, "count") + both
	expect := func(fails bool, line, pattern string) {
		t.Helper()
		h.expectOutput(fails, pattern, strings.Fields("fleet "+line)...)
	}
	expect(false, "site list -o name"+both, `^(south-\d+\n){2}$`)
	expect(false, "site list region=south -oname", `^(\w+-\d+\n){5}Warning: 1 unused argument`)
	expect(true, "host update -m patches --allow-downtime"+both, `every node of 2 sites`)
	expect(false, "host update --dry-run --yes --allow-downtime"+both, `^SITE\n(south-\d+\n){2}Dry run`)
	expect(false, "host updates -o name", `^$`)
	expect(true, "site add nope -o xml", `no output format`)
	expect(true, "site show nope", `Error: site "nope" not found`)
	expect(false, "app show nope", `Warning: no site reports`)
	expect(true, "stauts", `did you mean .atoll fleet status`)
	expect(false, "--kubeconfig "+h.kubeconfig()+" status", `5 sites`)
	expect(false, "kubectl --site south-00001 config view", `/sites/south-00001/k8s`)
	expect(true, "kubectl --site nope get --raw /version", `Error from server`)
	expect(true, "status --wait --timeout 2s", `stopped waiting after 2s`)
	expect(true, "rollout show --wait --timeout 2s "+rollout, `stopped waiting after 2s`)
	expect(false, "rollout hold -m test "+rollout, `held`)
	expect(true, "rollout show -w "+rollout, `(?s)Held.*WAVE`)
	expect(false, "rollout show -w "+strings.TrimSuffix(rollout, "-till"), `Done`)
	expect(false, run, `Done: 2 Succeeded`)
	south.Cut(1)
	expect(true, run+" --wait --timeout 2s", `stopped following run`)

	const tab = `. <("$0" completion bash); COMP_WORDS=("$0" "$@"); COMP_CWORD=$#; _atoll; echo "${COMPREPLY[*]}"`
	for line, want := range map[string]string{
		"fleet site show --kubeconfig " + h.kubeconfig() + " so": `^south-\d+ south-\d+\n`,
		"fleet site list --":  `--selector`,
		"fleet rol":           `^rollout\n`,
		"server --disable co": `coredns`,
	} {
		out, err := exec.CommandContext(t.Context(), "bash", append([]string{"-c", tab, binary(t)}, strings.Fields(line)...)...).Output()
		noError(t, err)
		expectMatch(t, string(out), want)
	}
}
