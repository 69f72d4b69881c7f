package retirement

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/formation/retire"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/volume/report"
)

// probeTimeout leaves a step time for its work when the node is dead.
const probeTimeout = 5 * time.Second

var errNotLeader = remedy.Wrap(errors.New("the site's leader is changing"), "run the command again")

func (s *Service) coordinator() (*retire.Coordinator, error) {
	store := s.cfg.Store()
	if store == nil {
		return nil, errNotLeader
	}
	if _, leading := store.Leading(); !leading {
		return nil, errNotLeader
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != nil {
		return s.leader, nil
	}
	api, err := s.cfg.Site.API()
	if err != nil {
		return nil, err
	}
	s.leader = &retire.Coordinator{API: api, Site: retire.Site{
		Servers: s.cfg.Site.Servers, Assess: s.assess, Leave: s.callLeave, HandOver: store.TransferLeader,
		RemoveMember: removeMember, KeyAnnotation: members.BoxAnnotation,
		TakeTurn: func(ctx context.Context, node string, force bool) error {
			return s.cfg.Site.Begin(ctx, operation.Retirement, node, force)
		},
		Forget: func(ctx context.Context, n *corev1.Node) error {
			return members.KubeNodes{Client: api, Log: s.cfg.Log}.Forget(ctx, n.Name, n.Annotations[members.BoxAnnotation])
		},
	}}
	return s.leader, nil
}

func (s *Service) step(ctx context.Context, r retire.Request) (retire.Progress, error) {
	c, err := s.coordinator()
	if err != nil {
		return retire.Progress{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return c.Step(ctx, r)
}

// finish reads only the informer's cache unless a retirement is under way.
func (s *Service) finish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, n := range s.cfg.Peers.Nodes() {
		if !retire.Begun(n) {
			continue
		}
		c, err := s.coordinator()
		if err == nil {
			err = c.Finish(ctx, n)
		}
		if err != nil && !errors.Is(err, errNotLeader) {
			s.cfg.Log.Warn("a retirement is not finished, trying again", "node", n.Name, "err", err)
		}
	}
}

func (s *Service) assess(ctx context.Context, node string) (retire.Assessment, error) {
	r, err := s.cfg.Site.AssessRetirement(ctx, node)
	return retire.Assessment{
		Quorum: r.Quorum, Objections: r.Objections, Notes: r.Notes, SoleCopies: report.SoleCopies(r.Volumes, node),
	}, err
}

func (s *Service) callLeave(ctx context.Context, node string, confirmed bool) (keys retired.Keys, err error) {
	r := retire.Request{Node: node, Confirmed: confirmed}
	if node == s.cfg.Peers.Self() {
		return s.leave(ctx, r)
	}
	if !confirmed {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, probeTimeout)
		defer cancel()
	}
	err = s.cfg.Peers.Routes(ctx).Client(node).Call(ctx, http.MethodPost, retire.LeavePath, r, &keys)
	return keys, err
}

func removeMember(ctx context.Context, member status.Server) error {
	id, err := strconv.ParseUint(member.ID, 16, 64)
	if err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"unix://" + layout.DatastoreSocket}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	})
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	_, err = client.MemberRemove(ctx, id)
	return err
}
