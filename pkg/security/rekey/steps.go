package rekey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const stepTimeout = 5 * time.Minute

// Reconcile commits this server's staged keys once the site has, and on the leader attempts the current step.
// active asks for another call soon. Errors: ErrRestart; all others are worth a retry.
func (s *Server) Reconcile(ctx context.Context) (active bool, err error) {
	r, err := s.load(ctx, true) // stale, because the other servers may already be restarting
	if err != nil || !r.Active() {
		return err != nil, err
	}
	if err := s.cfg.Disk.Commit(r.ServerCA); err != nil || !s.cfg.Leads() {
		return true, err
	}
	if latest, err := s.load(ctx, false); err != nil || latest.revision != r.revision {
		return true, err
	}
	next, err := s.attempt(ctx, r)
	if err != nil {
		waiting := prose.Truncate(err.Error(), 1000)
		if waiting == r.Waiting {
			return true, nil
		}
		r.Waiting, r.Remedy = waiting, cmp.Or(remedy.Of(err), "remove the cause; the rekey then continues by itself")
		return true, s.save(ctx, r)
	}
	s.cfg.Log.Info("rekey step complete", "id", r.ID, "step", r.Step)
	if r.Step, r.Waiting, r.Remedy = next, "", ""; next == contract.Done {
		r.Finished, r.Pods = time.Now().UTC(), nil
	}
	return true, s.save(ctx, r)
}

// attempt runs the record's step. A step may be repeated, and adds its results to the record only when it succeeds.
func (s *Server) attempt(ctx context.Context, r *record) (next contract.Step, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	// After a snapshot restore, all servers have other node keys, and the old list would remove them.
	if r.ServerCA == "" && !includes(r.Members, contract.Member{Key: s.cfg.Key}) {
		return "", remedy.Wrap(errors.New("the leader is not among the nodes that the rekey keeps"), "start a new rekey")
	}
	switch r.Step {
	case contract.RemoveNodes:
		return contract.DistributeKeys, s.removeOthers(ctx, r)
	case contract.DistributeKeys:
		return contract.RestartServers, s.distribute(ctx, r)
	case contract.RestartServers:
		if err := s.awaitSwitch(ctx, r, false); err != nil {
			return "", err
		}
		return contract.PublishCAs, s.removeOthers(ctx, r) // the old tokens have admitted nodes until now
	case contract.PublishCAs:
		return contract.RestartPods, s.publish(ctx, r)
	case contract.RestartPods:
		return contract.RestartAgents, deletePods(ctx, s.cfg.Kube, r.Pods)
	case contract.RestartAgents:
		return contract.EncryptSecrets, s.awaitSwitch(ctx, r, true)
	case contract.EncryptSecrets:
		return contract.SaveSnapshot, rewriteSecrets(ctx, s.cfg.Kube)
	case contract.SaveSnapshot:
		return contract.Done, s.cfg.SaveSnapshot(ctx) // or the newest snapshot would bring back the old keys
	}
	return "", remedy.Wrap(fmt.Errorf("the leader does not know the step %q", r.Step), "upgrade all servers")
}

// removeOthers removes the join tokens, and every node that is not listed, unless the node joined with the new token.
func (s *Server) removeOthers(ctx context.Context, r *record) error {
	if err := deleteJoinTokens(ctx, s.cfg.Kube); err != nil {
		return err
	}
	nodes, err := s.nodes(ctx)
	if err != nil {
		return err
	}
	kept := names(r.Members)
	for _, node := range nodes {
		if includes(r.Members, node) {
			continue
		}
		if r.ServerCA != "" {
			if d, err := s.cfg.Nodes.Describe(ctx, node); err == nil && d.ServerCA == r.ServerCA {
				continue
			}
		}
		if !node.Agent {
			if err := s.cfg.Members.Remove(ctx, node); err != nil {
				return fmt.Errorf("remove server %s: %w", node.Name, err)
			}
		}
		if !slices.Contains(kept, node.Name) {
			if err := deleteNode(ctx, s.cfg.Kube, node.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// remaining asks the listed members that still belong to the site, so that removing a dead node unblocks the rekey.
func (s *Server) remaining(ctx context.Context, listed []contract.Member) ([]answer, error) {
	nodes, err := s.nodes(ctx)
	if err != nil {
		return nil, err
	}
	return s.ask(ctx, slices.DeleteFunc(slices.Clone(listed), func(m contract.Member) bool { return !includes(nodes, m) })), nil
}

// distribute stages fresh keys on every member. Saving the record with their CA is the commit point of the rekey.
func (s *Server) distribute(ctx context.Context, r *record) error {
	answers, err := s.remaining(ctx, r.Members)
	if err != nil {
		return err
	}
	for _, a := range answers {
		if a.err != nil {
			return a.problem()
		}
		if a.key() != a.Key {
			return remedy.Wrap(fmt.Errorf("node %s answers with another key than the confirmed one", a.Name),
				"find out which machine that is, and start a new rekey")
		}
	}
	if err := s.cfg.PublishSnapshotKey(ctx); err != nil {
		return err
	}
	// The new revision fences earlier attempts: they can neither commit nor overwrite the keys of this one.
	if err := s.save(ctx, r); err != nil {
		return err
	}
	serverCA, sealed, err := s.cfg.Disk.generate(answers)
	if err != nil {
		return fmt.Errorf("generate keys: %w", err)
	}
	for i, a := range answers {
		if a.err = s.cfg.Nodes.Stage(ctx, a.Member, Delivery{Revision: r.revision, Sealed: sealed[i]}); a.err != nil {
			return a.problem()
		}
	}
	r.ServerCA = serverCA
	return nil
}

// awaitSwitch fails until the servers, or the agents, run with the new keys.
func (s *Server) awaitSwitch(ctx context.Context, r *record, agents bool) error {
	if own, err := s.cfg.Disk.Describe(); err != nil {
		return err
	} else if own.ServerCA != r.ServerCA {
		return remedy.Wrap(errors.New("the leader does not have the new keys, as after a snapshot restore"), "start a new rekey")
	}
	answers, err := s.remaining(ctx, slices.DeleteFunc(slices.Clone(r.Members), func(m contract.Member) bool { return m.Agent != agents }))
	if err != nil {
		return err
	}
	for _, a := range answers {
		if a.err != nil || a.ServerCA != r.ServerCA {
			return remedy.Wrap(fmt.Errorf("node %s does not answer with the new keys yet", a.Name),
				"switch %s on and check `atoll status` there; if the node is lost, rekey with --without %[1]s", a.Name)
		}
	}
	return nil
}

// publish stores the new keys that live in the datastore, and notes which pods have started with the old CA.
func (s *Server) publish(ctx context.Context, r *record) error {
	if err := s.cfg.PublishSnapshotKey(ctx); err != nil {
		return err
	}
	if err := awaitRootCA(ctx, s.cfg.Kube, r.ServerCA); err != nil {
		return err
	}
	if err := resetTokenSecrets(ctx, s.cfg.Kube); err != nil {
		return err
	}
	pods, todo, err := podsWithTokens(ctx, s.cfg.Kube, names(r.Members))
	if err != nil {
		return err
	}
	fingerprint, external := "", false
	if !r.KeepIngressCA {
		if fingerprint, external, err = s.cfg.ReplaceIngressCA(ctx, r.ID); err != nil {
			return err
		}
	}
	switch {
	case r.KeepIngressCA:
		todo = append(todo, "The ingress CA was kept. To replace it, delete the Secret kube-system/atoll-ingress-ca.")
	case external:
		todo = append(todo, "The ingress CA is your own. Revoke it, and replace the Secret kube-system/atoll-ingress-ca.")
	case fingerprint != "":
		todo = append(todo, "Replace the ingress CA on every till. Each node serves the new one at /.well-known/atoll/ca.crt.")
	}
	r.Pods, r.IngressCA = pods, fingerprint
	r.Todo = append(todo,
		"Change the passwords and keys that Secrets hold, and the credentials of buckets and registries.",
		"Replace your copies of the kubeconfig and of `atoll snapshot key`.",
		"Give new nodes the token from `atoll token site` or `atoll token agent`.")
	return nil
}
