package fleet_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Each time that this Job runs, it adds a sale whose number has the given prefix, and then sleeps.
const correctionJob = `apiVersion: batch/v1
kind: Job
metadata: {name: correction, namespace: shop}
spec:
  template:
    spec:
      nodeSelector: {kubernetes.io/hostname: %[2]s}
      containers:
        - name: correct
          image: %[1]s/shop/db:1
          command: [/bin/sh, -ec]
          args:
            - |
              echo "insert into sales select %[3]s00 + count(*) from sales where n / 100 = %[3]s;" | pgbench -n -t 1 -f - -h db -U postgres
              sleep %[4]d
              printf '\033[2Jcorrected\n'
`

const greetingPod = `apiVersion: v1
kind: Pod
metadata: {name: greet, namespace: %s}
spec:
  nodeName: %s
  restartPolicy: Never
  hostPID: %t
  containers: [{name: tool, image: "%s", args: [env, GREETING], env: [{name: GREETING, value: hello-from-the-hub}]}]
`

func TestShopRunsWorkOnce(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	kubectl := os.Getenv("ATOLL_KUBECTL")
	if kubectl == "" {
		kubectl = buildTool(t, "kubectl", "../..", "k8s.io/kubernetes/cmd/kubectl")
	}
	s := openShop(t, shopOptions{plainDisks: true})
	s.hub.stock = kubectl
	operator := newPerson(s.hub, relay(t, s.hub), "olga", "operator", "")
	operator.kubeconfig = filepath.Join(operator.home, ".config", "atoll", "hub.kubeconfig")
	s.runThroughAChangeOfLeader(operator)
	s.runPodsFromTheHub(operator)
	s.awaitWhole()
	s.awaitTrading(shopName)
	s.wantCorrections() // the dead node is back
	s.wantAllSales()
}

// The prefixes of the sales that the two Jobs add.
const besideLeader, onLeader = "9100000000000000", "9200000000000000"

// corrections asks the till API, from the LAN, how often each Job has had its effect.
func (s *shop) corrections() (beside, on int, err error) {
	sales, err := s.sales.request(s.t.Context(), http.MethodGet, "http://"+s.vip.String()+"/sales", nil)
	return strings.Count(sales, besideLeader), strings.Count(sales, onLeader), err
}

func (s *shop) wantCorrections() {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "one sale of each Job", func() error {
		beside, on, err := s.corrections()
		if beside > 1 || on > 1 {
			s.t.Fatalf("the Jobs have run %d and %d times", beside, on)
		}
		if beside+on < 2 {
			return errors.Join(fmt.Errorf("%d and %d\n%s", beside, on, s.hub.atoll("fleet", "run", "list")), err)
		}
		return nil
	})
}

func (s *shop) runThroughAChangeOfLeader(operator *person) {
	site, err := s.atHub()
	noError(s.t, err)
	leader := s.nodes[slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == site.Status.Node })]
	start := func(name string, node *lab.Node, prefix string, seconds int) {
		job := manifestFile(s.t, fmt.Sprintf(correctionJob, s.hub.address, node.Hostname(), prefix, seconds))
		operator.atoll("fleet", "run", "-f", job, "--site", shopName, "--name", name, "--detach")
	}
	start("beside-leader", s.others(leader)[0], besideLeader, 30)
	start("on-leader", leader, onLeader, 3600)
	s.wantCorrections()
	s.logf("the leader %s loses power", leader.Hostname())
	s.kill(leader)
	s.hub.awaitRun("beside-leader", "its end", runEnded)
	out := operator.atoll("fleet", "run", "show", "--wait", "beside-leader")
	s.logf("%s", out)
	expectMatch(s.t, out, shopName+` +Succeeded +0 +3\ds +\\x1b\[2Jcorrected`, `transactions actually processed: 1/1`)
	if run := s.hub.awaitRun("on-leader", "its end", runEnded); run.Counts["Lost"] != 1 || strings.Contains(out, "\x1b") {
		s.t.Errorf("the Job on the dead node: %+v", run)
	}
	s.logf("%s", operator.atoll("fleet", "run", "show", "on-leader"))
	s.start(leader)
	s.awaitSelling()
	s.wantCorrections()
}

func (s *shop) runPodsFromTheHub(operator *person) {
	root, err := lab.Repository()
	noError(s.t, err)
	tool := filepath.Join(root, "out", "images", "programs", "tool")
	noError(s.t, lab.BuildStatic(s.t.Context(), root, "./tests/images/tool", tool))
	content, err := os.ReadFile(tool)
	noError(s.t, err)
	s.work.pushImage("shop/tool:1", "tool", content) // which no release names
	image := s.hub.address + "/shop/tool:1"
	kubectl := func(args ...string) string { // a failure does not hide the later steps
		out, errs, err := operator.try("", append([]string{"kubectl"}, args...)...)
		if s.logf("kubectl %s\n%s%s", strings.Join(args, " "), out, errs); err != nil {
			s.t.Errorf("kubectl %s: %v", args[0], err)
		}
		return out
	}
	apply := func(namespace string, hostPID bool, phase string) (file string) {
		file = manifestFile(s.t, fmt.Sprintf(greetingPod, namespace, shopName, hostPID, image))
		kubectl("apply", "-f", file)
		kubectl("wait", "-f", file, "--for", "jsonpath={.status.phase}="+phase, "--timeout", "60s")
		return file
	}
	file := apply("shop", false, "Succeeded")
	expectMatch(s.t, kubectl("get", "pods", "-n", "shop"), `greet +Completed +`+shopName)
	expectMatch(s.t, kubectl("logs", "-n", "shop", "greet"), `^hello-from-the-hub\n$`)
	kubectl("delete", "-f", file)
	apply("kube-system", false, "Failed")
	apply("default", true, "Failed")
	expectMatch(s.t, kubectl("get", "pods", "-A"), `kube-system +greet +Failed .*"olga" cannot create`, `default +greet +Failed .*violates PodSecurity`)

	kubectl("run", "probe", "-n", "shop", "--image", image, "--restart", "Never", "--overrides", `{"spec":{"nodeName":"`+shopName+`"}}`,
		"--", "loop", "200ms", "env", "HOSTNAME")
	kubectl("wait", "-n", "shop", "pod/probe", "--for", "condition=Ready", "--timeout", "60s")
	expectMatch(s.t, kubectl("logs", "-n", "shop", "probe", "--tail", "2"), `probe-`)
	atSite := func() string { return s.on(s.nodes[0], "kubectl", "get", "pods", "-A", "-l", "run=probe") }
	for _, n := range s.nodes {
		noError(s.t, n.CutWAN())
	}
	if _, _, err := operator.try("", "kubectl", "delete", "pod", "-n", "shop", "probe", "--timeout", "3s"); err == nil {
		s.t.Error("the Pod was deleted while its site is silent")
	}
	expectMatch(s.t, kubectl("get", "pods", "-n", "shop")+atSite(), `probe +Terminating`, `probe-\S+ +1/1 +Running`)
	for _, n := range s.nodes {
		noError(s.t, n.HealWAN())
	}
	kubectl("delete", "pod", "-n", "shop", "probe", "--ignore-not-found", "--timeout", "100s")
	if pods := atSite(); strings.Contains(pods, "Running") {
		s.t.Errorf("the Pod is gone at the hub, and the site has %s", pods)
	}
}
