package rekey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
)

const maxReasonBytes = 1000

var idPattern = regexp.MustCompile(`\A[A-Za-z0-9-]{1,64}\z`)

// ErrOldVersion is what Nodes returns for a node that does not know the call.
var ErrOldVersion = errors.New("its version of atoll cannot rekey")

// Plan implements contract.Site.
func (s *Server) Plan(ctx context.Context, without []string) (contract.Plan, error) {
	var plan contract.Plan
	nodes, err := s.nodes(ctx)
	if err != nil {
		return plan, err
	}
	for _, name := range without {
		if !slices.Contains(names(nodes), name) {
			return plan, remedy.Wrap(fmt.Errorf("the site has no node %q, only %s", name, strings.Join(names(nodes), ", ")),
				"correct the name, or leave out --without if the node was already removed")
		}
	}
	return s.plan(ctx, nodes, without)
}

func (s *Server) plan(ctx context.Context, nodes []contract.Member, without []string) (plan contract.Plan, err error) {
	var problems []error
	for _, a := range s.ask(ctx, nodes) {
		answers := a.err == nil || errors.Is(a.err, ErrOldVersion)
		switch excluded := slices.Contains(without, a.Name); {
		case excluded && answers: // with the old administrator's certificate, its holder could read the new keys
			problems = append(problems, remedy.Wrap(fmt.Errorf("node %s still runs on the site's network", a.Name),
				"disconnect the node first; if it is the replacement of the lost node, leave out --without %s", a.Name))
		case excluded:
			plan.Removed = append(plan.Removed, a.Member)
		case a.err != nil:
			problems = append(problems, a.problem())
		default:
			a.Key = a.key()
			plan.Members = append(plan.Members, a.Member)
		}
	}
	if err := errors.Join(problems...); err != nil {
		return contract.Plan{}, err
	}
	if _, err := s.cfg.Disk.nextEncryption(); err != nil {
		return contract.Plan{}, err
	}
	return plan, s.cfg.CheckRemoval(ctx, names(plan.Removed))
}

// Start implements contract.Site.
func (s *Server) Start(ctx context.Context, request contract.Request) (contract.Status, error) {
	var none contract.Status
	if !idPattern.MatchString(request.ID) {
		return none, remedy.Wrap(errors.New("the ID of the rekey is malformed"), "use 1 to 64 letters, digits and dashes")
	}
	if len(request.Reason) > maxReasonBytes {
		return none, remedy.Wrap(errors.New("the reason is too long"), "use at most %d bytes", maxReasonBytes)
	}
	previous, err := s.load(ctx, false)
	if err != nil {
		return none, needsQuorum(err)
	}
	switch status := s.lastStatus(); {
	case previous.ID == request.ID:
		return status, nil
	case previous.Active() && !status.Stuck:
		return none, remedy.Wrap(fmt.Errorf("another rekey is under way, at step %s", previous.Step),
			"wait until that rekey is done or reported as stuck")
	}
	nodes, err := s.nodes(ctx)
	if err != nil {
		return none, err
	}
	plan, err := s.plan(ctx, nodes, request.Without)
	if err != nil {
		return none, err
	}
	if len(request.Members) > 0 && !slices.Equal(request.Members, plan.Members) {
		return none, remedy.Wrap(errors.New("the site's nodes or their keys differ from the list that was confirmed"),
			"repeat the command, and check the list")
	}
	r := &record{KeepIngressCA: request.KeepIngressCA, revision: previous.revision, Status: contract.Status{
		ID: request.ID, Reason: request.Reason, Plan: plan, Step: contract.RemoveNodes, Started: time.Now().UTC(),
	}}
	if err := s.save(ctx, r); err != nil {
		return none, needsQuorum(err)
	}
	s.cfg.Log.Warn("rekey started", "id", r.ID, "members", names(r.Members), "without", names(r.Removed), "reason", r.Reason)
	return r.Status, nil
}

func needsQuorum(err error) error {
	return remedy.Wrap(err, "a rekey needs quorum: check `atoll status`; if most servers are lost, run `atoll member recover` first")
}

// nodes lists the datastore's members and all other Node objects.
func (s *Server) nodes(ctx context.Context) ([]contract.Member, error) {
	nodes, err := s.cfg.Members.Servers(ctx)
	if err != nil {
		return nil, needsQuorum(fmt.Errorf("list the servers: %w", err))
	}
	objects, err := s.cfg.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, needsQuorum(fmt.Errorf("list the nodes: %w", err))
	}
	servers := names(nodes)
	for _, node := range objects.Items {
		if !slices.Contains(servers, node.Name) {
			nodes = append(nodes, contract.Member{Name: node.Name, Agent: true})
		}
	}
	slices.SortFunc(nodes, func(a, b contract.Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key)) })
	return nodes, nil
}

func names(nodes []contract.Member) (out []string) {
	for _, node := range nodes {
		out = append(out, node.Name)
	}
	return out
}

// includes compares servers by key, and agents by name: only an agent itself knows its key.
func includes(list []contract.Member, node contract.Member) bool {
	return slices.ContainsFunc(list, func(m contract.Member) bool {
		return (m.Agent && node.Agent && m.Name == node.Name) || (!m.Agent && !node.Agent && m.Key == node.Key)
	})
}

type answer struct {
	contract.Member
	Description
	err error
}

func (s *Server) ask(ctx context.Context, nodes []contract.Member) []answer {
	answers := make([]answer, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() {
			description, err := s.cfg.Nodes.Describe(ctx, node)
			answers[i] = answer{node, description, err}
		})
	}
	asking.Wait()
	return answers
}

// key returns the key that the node has now.
func (a answer) key() string {
	if a.Agent {
		return digest(a.Recipient)
	}
	return a.Key
}

func (a answer) problem() error {
	err := fmt.Errorf("node %s cannot take new keys: %w", a.Name, a.err)
	if errors.Is(err, ErrOldVersion) {
		return remedy.Wrap(err, "upgrade %s first", a.Name)
	}
	return remedy.Instead(err, "switch %s on and check `atoll status` there; if the node is lost, rekey with --without %[1]s", a.Name)
}
