package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	appsclient "k8s.io/client-go/kubernetes/typed/apps/v1"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/api/wire"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// Storage keeps the hub informed of the site's volumes and backups. A changed state or shortage goes at once; other
// usage and the times of backups wait for Pace.Usage, so that a site reports about once for each round of backups.
type Storage struct {
	cfg     Config
	claims  func(context.Context) (expendable.Claims, error)
	changed func()
	Missing chan struct{} // poked when the hub lacks the last backup

	mu     sync.Mutex
	known  bool
	now    wire.Storage
	ticket []byte
	sent   wire.Storage
	sentAt time.Time
}

// NewStorage returns a Storage that calls changed when there is something to report.
func NewStorage(cfg Config, changed func()) *Storage {
	claims := func(ctx context.Context) (expendable.Claims, error) { return ReadClaims(ctx, cfg.Kube) }
	return &Storage{cfg: cfg, claims: claims, changed: changed, Missing: make(chan struct{}, 1)}
}

// ReadClaims makes its clients for each call; client-go shares their connections.
func ReadClaims(ctx context.Context, kube *rest.Config) (expendable.Claims, error) {
	core, coreErr := coreclient.NewForConfig(kube)
	apps, appsErr := appsclient.NewForConfig(kube)
	if err := errors.Join(coreErr, appsErr); err != nil {
		return expendable.Claims{}, err
	}
	return expendable.Reader{Core: core, Apps: apps}.Read(ctx)
}

func (s *Storage) Run(ctx context.Context) {
	if s.cfg.Volumes == nil {
		return
	}
	for retry.Sleep(ctx, s.cfg.Pace.Mirror) {
		had := s.CurrentTicket()
		if s.Poll(ctx); s.Unsent(ctx, false) != nil || !slices.Equal(had, s.CurrentTicket()) {
			s.changed()
		}
	}
}

// Poll reads the present state. After an error the last one stands.
func (s *Storage) Poll(ctx context.Context) {
	if s.cfg.Volumes == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	var backups volumeapi.BackupStatus
	volumes, err := s.cfg.Volumes.List(ctx)
	if err == nil && s.cfg.Backups != nil {
		backups, err = s.cfg.Backups.Status(ctx)
	}
	var claims expendable.Claims
	if err == nil && s.claims != nil {
		claims, err = s.claims(ctx)
	}
	if err != nil {
		s.cfg.Log.Debug("the state of the volumes is not known", "err", err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known, s.now, s.ticket = true, storageOf(volumes, claims, backups, s.now), backups.Ticket
}

func (s *Storage) CurrentTicket() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ticket
}

// storageOf is the report on volumes. Usage stays as in the report before while it is near enough.
func storageOf(volumes []volumeapi.Volume, claims expendable.Claims, backups volumeapi.BackupStatus, before wire.Storage) (out wire.Storage) {
	rank := func(v volumeapi.Volume) int {
		if v.Shortage != nil && v.State != volumeapi.Unavailable {
			return 1
		}
		return 2 * slices.Index([]volumeapi.State{volumeapi.Unavailable, volumeapi.Degraded, volumeapi.Filling, volumeapi.Healthy}, v.State)
	}
	volumes = slices.DeleteFunc(slices.Clone(volumes), func(v volumeapi.Volume) bool { return v.Claim == "" })
	slices.SortFunc(volumes, func(a, b volumeapi.Volume) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Claim, b.Claim))
	})
	for _, claim := range claims.Needed {
		replicated := slices.ContainsFunc(volumes, func(v volumeapi.Volume) bool { return v.Namespace+"/"+v.Claim == claim })
		if !replicated && len(out.LocalClaims) < wire.MaxVolumes {
			out.LocalClaims = append(out.LocalClaims, claim)
		}
	}
	if len(volumes)+len(out.LocalClaims) == 0 {
		return out
	}
	out.Omitted, out.BackupSeconds = max(0, len(volumes)-wire.MaxVolumes), int64(backups.Interval.Seconds())
	out.BackupsAtHub = backups.AtHub
	for _, v := range volumes[:len(volumes)-out.Omitted] {
		one := wire.Volume{Claim: v.Namespace + "/" + v.Claim, State: v.Summary(), SizeBytes: v.SizeBytes}
		one.Expendable = slices.Contains(claims.Expendable, one.Claim)
		var told wire.Volume
		if i := slices.IndexFunc(before.Volumes, func(b wire.Volume) bool { return b.Claim == one.Claim }); i >= 0 {
			told = before.Volumes[i]
		}
		one.UsedBytes, one.Shortage = usageOf(v, told)
		one.LastBackup = backups.Last[v.ID].UTC().Truncate(time.Second)
		for _, c := range v.Copies[:min(len(v.Copies), wire.MaxCopies)] {
			one.Copies = append(one.Copies, wire.VolumeCopy{Node: c.Node, State: string(c.State)})
		}
		if v.Problem != nil || v.State == volumeapi.Degraded || v.State == volumeapi.Unavailable {
			one.Problem = describeProblem(fmt.Sprintf("volume %s is %s", one.Claim, v.State), v.Problem)
		}
		out.Volumes, out.Problem = append(out.Volumes, one), cmp.Or(out.Problem, one.Problem)
	}
	if out.Problem == "" && backups.Problem != nil {
		out.Problem = describeProblem("backups", backups.Problem)
	}
	return out
}

func describeProblem(subject string, p *volumeapi.Problem) string {
	if p == nil {
		return subject
	}
	return wire.OneLine(subject + ": " + message.Join(p.Cause, p.Remedy))
}

// Unsent returns the storage if there is something to tell about it.
func (s *Storage) Unsent(ctx context.Context, everything bool) *wire.Storage {
	s.mu.Lock()
	known := s.known
	s.mu.Unlock()
	if everything && !known { // a complete report without storage says that the site has none
		s.Poll(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now
	switch {
	case everything && !now.Empty(), !reflect.DeepEqual(statesOf(now), statesOf(s.sent)):
		return &now
	case !reflect.DeepEqual(now, s.sent) && time.Since(s.sentAt) >= s.cfg.Pace.Usage:
		return &now
	}
	return nil
}

// statesOf leaves out what may wait. The text of a problem is such a thing: it may count minutes or bytes.
func statesOf(s wire.Storage) wire.Storage {
	s.Volumes, s.Problem = slices.Clone(s.Volumes), fmt.Sprint(s.Problem != "")
	for i := range s.Volumes {
		v := &s.Volumes[i]
		v.UsedBytes, v.Problem = usageLevel(*v), fmt.Sprint(v.Problem != "")
		if !v.LastBackup.IsZero() {
			v.LastBackup = time.Unix(1, 0)
		}
	}
	return s
}

// Confirm notes what the hub has received.
func (s *Storage) Confirm(sent *wire.Storage) {
	if sent == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent, s.sentAt = *sent, time.Now()
}

// usageOf returns what to report of a volume's usage, given the last report. The bytes are the share that df shows,
// applied to the size, because hubs of every release divide by the size.
func usageOf(v volumeapi.Volume, before wire.Volume) (usedBytes int64, shortage string) {
	if v.UsedPercent == 0 { // not measured, as during a failover or before the first mount
		if v.UsedBytes == 0 && v.State == volumeapi.Healthy {
			return 0, ""
		}
		if v.UsedBytes == 0 || before.Shortage != "" || v.State == volumeapi.Unavailable {
			return before.UsedBytes, before.Shortage
		}
		// A copy also holds deleted data, so its size must raise no alert.
		return step(before.UsedBytes, min(v.UsedBytes, v.SizeBytes*4/5), v.SizeBytes), ""
	}
	if v.Shortage != nil {
		shortage = wire.OneLine(message.Join(v.Shortage.Cause, v.Shortage.Remedy))
	}
	told, now := reportedPercent(before), v.UsedPercent
	switch {
	case told == 0 || before.SizeBytes != v.SizeBytes:
	case now == told-1 && told < 100: // a volume that hovers at a threshold sends nothing
		return before.UsedBytes, before.Shortage
	case max(told, now) < volumeapi.NearlyFullPercent && max(told-now, now-told) < 100/usageSteps:
		now = told
	}
	return (v.SizeBytes*int64(now) + 99) / 100, shortage
}

func reportedPercent(v wire.Volume) int { return int(100 * v.UsedBytes / max(v.SizeBytes, 1)) }

// usageLevel changes when usage crosses 90, 95 or 100 percent, which the hub must hear at once.
func usageLevel(v wire.Volume) int64 {
	if percent := reportedPercent(v); percent >= volumeapi.NearlyFullPercent {
		return int64(percent / 5)
	}
	return 0
}

// ReplaceMissingBackups makes a backup when the hub says that it lacks the last one, and so does not wait for the
// schedule. The hub repeats its request until it has the backup.
func (s *Storage) ReplaceMissingBackups(ctx context.Context) {
	for s.cfg.Backups != nil {
		if !loop.Wait(ctx, s.Missing) {
			return
		}
		s.cfg.Log.Warn("the hub lacks this site's last backup, so a new one is made")
		if err := s.cfg.Backups.BackUpNow(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("the missing backup is not replaced yet", "err", err)
		}
		s.Poll(ctx)
		s.mu.Lock()
		s.sentAt = time.Time{} // the time of this backup must not wait
		s.mu.Unlock()
		s.changed()
		// Requests that crossed the backup are dropped, and a hub that keeps asking cannot keep the uplink busy.
		if !retry.Sleep(ctx, s.cfg.Pace.Usage) {
			return
		}
		select {
		case <-s.Missing:
		default:
		}
	}
}
