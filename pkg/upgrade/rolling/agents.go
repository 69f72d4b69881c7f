package rolling

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/remedy"
)

// How agents are upgraded: who does this work writes into the node object of an agent which program it shall run. The agent fetches that from a server, which runs
// or has it by then, and says in its node object what became of it. An agent that is off finds the wish when it comes back. A wish is followed once: it stays
// where it is, while people may put other programs in place. Whoever may change the node object can choose among the programs of the site's servers, and no others.
const (
	// ToAnnotation is a wish: the SHA-256 of the program that an agent shall run, a space, and what tells this wish from earlier ones.
	ToAnnotation = "atoll.dev/upgrade-to"
	// AnswerAnnotation is the agent's answer: the wish, a space, and Done or why the agent does not run that program.
	AnswerAnnotation = "atoll.dev/upgraded"
	// Done is the answer when the program runs and is healthy.
	Done = "done"
	// Again begins the answer while the agent goes on trying to get the program.
	Again = "trying again: "
)

// serverLabel is on the node objects of servers.
const serverLabel = "node-role.kubernetes.io/control-plane"

// agents has each agent of the site run the program that all servers run by now. One that is off does so when it comes back. One that cannot is in nobody's way.
func (u *Upgrade) agents(ctx context.Context, did *Result) error {
	list, err := u.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("look for agents: %w", err)
	}
	for i := range list.Items {
		n := &list.Items[i]
		// A new server gets its label only when it is ready, and would never answer as an agent.
		if n.Labels[serverLabel] != "" || slices.ContainsFunc(u.servers, func(s server) bool { return s.name == n.Name }) {
			continue
		}
		switch err := u.agent(ctx, n); {
		case err == nil:
			u.say("%s runs it and is healthy", n.Name)
			did.Boxes++
		case errors.Is(err, errAway):
			u.say("%s is not there; it is upgraded when it comes back", n.Name)
			did.Away = append(did.Away, n.Name)
		case errors.Is(err, errLacks):
			return err
		default:
			err = fmt.Errorf("upgrade agent %s: %w", n.Name, err)
			u.say("%v", err)
			did.Agents = errors.Join(did.Agents, err)
		}
	}
	return ctx.Err()
}

var (
	errAway  = errors.New("the agent is not there")
	errLacks = errors.New("no server has the binary for it")
)

// agent upgrades one, and returns nil when it runs the new version.
func (u *Upgrade) agent(ctx context.Context, n *corev1.Node) error {
	nodes, arch := u.API.CoreV1().Nodes(), cmp.Or(n.Status.NodeInfo.Architecture, runtime.GOARCH)
	sum := u.Sums[arch]
	if sum == "" {
		return noProgram(arch)
	}
	wish := sum + " " + u.Wish
	if n.Annotations[ToAnnotation] != wish {
		if err := u.gate.pass(ctx, func() error { return u.gate.check(ctx) }); err != nil {
			return err
		}
		patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]string{ToAnnotation: wish}}})
		if err != nil {
			return err
		}
		if _, err := nodes.Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			return err
		}
	}
	said := func() string {
		text, answered := strings.CutPrefix(n.Annotations[AnswerAnnotation], wish+" ")
		if !answered {
			return ""
		}
		return text
	}
	look := func() {
		if now, err := nodes.Get(ctx, n.Name, metav1.GetOptions{}); err == nil {
			n = now
		}
	}
	if !isReady(n) && said() == "" {
		return cmp.Or(u.fetched(ctx, arch), errAway) // nobody fetches it when the agent is back
	}
	over := time.NewTimer(upgradeWithin)
	defer over.Stop()
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for trouble := ""; ; look() {
		switch now := said(); {
		case now == "":
		case now == Done:
			return nil
		case !strings.HasPrefix(now, Again):
			return remedy.Wrap(fmt.Errorf("%w there: %s", ErrDoesNotWork, now), "check the log of that node, then upgrade again")
		case trouble == "": // perhaps for want of a program for its processor, which servers have not needed
			if err := u.fetched(ctx, arch); err != nil {
				return err
			}
			look() // it went on trying
			trouble = said()
			over.Reset(upgradeWithin)
		case now != trouble: // the program is here, and it cannot take it, such as for want of room: it goes on trying, and the others need not wait
			return remedy.Wrap(errors.New(now), "check that node")
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-over.C:
			return remedy.Wrap(errors.New(cmp.Or(trouble, "nothing is heard of it")), "check that node; if its version of atoll predates upgrades from a server, run `atoll upgrade` on it")
		}
	}
}

// fetched returns nil when this box has the program for a processor, so that agents find it. Errors: errLacks.
func (u *Upgrade) fetched(ctx context.Context, arch string) error {
	program, err := u.Open(ctx, arch)
	if err != nil {
		return fmt.Errorf("%w: %w", errLacks, err)
	}
	_ = program.Close() // it was only read
	return nil
}

// text is for people, on one line.
func (r Result) text(version string) string {
	text := fmt.Sprintf("nodes that run %s: %d", version, r.Boxes)
	if len(r.Away) > 0 {
		text += "; when it is back, so does " + strings.Join(r.Away, ", ")
	}
	if r.Agents != nil {
		text += "; " + strings.ReplaceAll(r.Agents.Error(), "\n", "; ")
	}
	return text
}

func isReady(n *corev1.Node) bool {
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}
