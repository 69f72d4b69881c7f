package sitebackup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

const (
	// A transfer is retried this long with the same frozen view. The next attempt freezes anew and resumes.
	backupPatience = 10 * time.Minute
	// A snapshot cannot be stored incrementally, so it is not part of every backup.
	snapshotEvery      = 12 * time.Hour
	maxAttachmentBytes = 32 << 20
)

// attempt saves the streams that the current round still lacks.
type attempt struct {
	service   *Service
	spec      *settings.Backups
	record    *scheduleRecord
	requested bool
	nextRound time.Time

	round      *repository.Round
	recipients []age.Recipient
	volumes    []api.Volume // those with a claim
	pinned     []string     // backups that do not expire, such as those from which a volume is being filled
	problems   []error
	postponed  bool
}

// job saves one stream.
type job struct {
	stream, title string
	save          func(context.Context) (repository.Content, error)
	committed     func(repository.Content)
}

func (a *attempt) run(ctx context.Context) (repository.Backup, error) {
	kv := a.service.cfg.KV
	if err := store(ctx, kv, scheduleKey, a.record); err != nil { // also proves that this server has quorum
		return repository.Backup{}, err
	}
	if !a.requested {
		ctx = backup.WithPatience(ctx, backup.Patience{For: backupPatience, Waiting: func(err error) {
			if (err == nil) != (a.record.Waiting == nil) {
				a.record.Waiting = command.ProblemOf(err)
				_ = store(ctx, kv, scheduleKey, a.record) // for information only
			}
		}})
	}
	if err := a.begin(ctx); err != nil {
		return repository.Backup{}, err
	}
	// Pruning first frees space under a full quota when the retention has been lowered. The pruning below reports errors.
	_ = a.prune(ctx)
	regular, initial := a.jobs()
	err := a.save(ctx, regular, time.Time{})
	if err == nil && len(initial) > 0 {
		// The first backup of a large volume can take days. It is resumable, so it gives way to each next round.
		deadline := latest(a.nextRound, time.Now().Add(backupPatience))
		if a.requested {
			deadline = time.Time{}
		}
		err = a.save(ctx, initial, deadline)
	}
	if err == nil {
		err = a.prune(ctx)
	}
	err = errors.Join(append(a.problems, err)...)
	a.record.Done = err == nil && !a.postponed
	return a.round.Previous(), err
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

func (a *attempt) begin(ctx context.Context) error {
	repo, err := a.service.ownRepository(ctx)
	if err != nil {
		return err
	}
	if a.recipients, err = a.spec.ParseRecipients(); err != nil {
		return err
	}
	if err := a.listVolumes(ctx); err != nil {
		return err
	}
	if a.round, err = repo.Begin(ctx); err != nil {
		return err
	}
	// Sealing is randomised, and the fleet agent uploads the ticket whenever its bytes change.
	ticket, content := a.record.Ticket, fingerprint(repo.ticket.Site, repo.ticket.Location.Address, repo.ticket.Key.ID(), a.spec.Recipients)
	if a.record.TicketOf != content {
		if ticket, err = repo.ticket.Seal(a.recipients); err != nil {
			return err
		}
	}
	if err := a.round.PutTicket(ctx, ticket); err != nil {
		return err
	}
	a.record.Ticket, a.record.TicketOf = ticket, content
	return nil
}

func (a *attempt) listVolumes(ctx context.Context) error {
	replicated, others, err := a.service.cfg.Claims.Bound(ctx)
	if err != nil {
		return fmt.Errorf("list the site's claims: %w", err)
	}
	volumes, err := a.service.cfg.Volumes.List(ctx)
	if err != nil {
		return fmt.Errorf("list the site's volumes: %w", err)
	}
	record, err := load[replacementsRecord](ctx, a.service.cfg.KV, replacementsKey, false)
	if err != nil {
		return err
	}
	for _, r := range record.Replacements {
		if r.Phase == command.Swapping && !slices.Contains(replicated, r.Name()) { // it is gone for a moment
			replicated = append(replicated, r.Name())
		} else if r.Phase == command.Filling && r.Backup != "" {
			a.pinned = append(a.pinned, r.Backup)
		}
	}
	a.record.Local = others
	a.volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool { return v.Claim == "" || v.Snapshot })
	// The list of volumes comes from a cache. A claim that is missing there must fail, and not drop out of the backups.
	for _, name := range replicated {
		if !slices.ContainsFunc(a.volumes, func(v api.Volume) bool { return claimOf(v) == name }) {
			namespace, claim, _ := strings.Cut(name, "/")
			a.volumes = append(a.volumes, api.Volume{Namespace: namespace, Claim: claim})
		}
	}
	maps.DeleteFunc(a.record.Last, func(id string, _ time.Time) bool {
		return !slices.ContainsFunc(a.volumes, func(v api.Volume) bool { return v.ID == id || v.ID == "" })
	})
	for _, v := range a.volumes {
		if ref, ok := fillingFrom(v); ok && ref.repository == "" {
			a.pinned = append(a.pinned, ref.backup)
		}
	}
	return nil
}

func fingerprint(values ...any) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", values)))
}

// jobs returns what the round still lacks. Volumes without a backup are listed apart if others have one.
func (a *attempt) jobs() (regular, initial []job) {
	previous := a.round.Previous()
	if j, due := a.snapshotJob(); due {
		regular = append(regular, j)
	}
	if _, attach := a.service.offers(); attach != nil {
		regular = append(regular, a.attachmentJob(attach))
	}
	for _, v := range a.volumes {
		if j := a.volumeJob(v); v.State == api.Filling {
			continue // has no content of its own yet
		} else if previous.Content(j.stream) == nil && len(previous.Volumes) > 0 {
			initial = append(initial, j)
		} else {
			regular = append(regular, j)
		}
	}
	saved := func(j job) bool { return slices.Contains(a.record.Saved, j.stream) }
	return slices.DeleteFunc(regular, saved), slices.DeleteFunc(initial, saved)
}

func (a *attempt) volumeJob(v api.Volume) job {
	stream := repository.VolumeStream(v.Namespace, v.Claim)
	return job{
		stream: stream, title: "claim " + claimOf(v),
		save: func(ctx context.Context) (repository.Content, error) {
			if v.Lost {
				return repository.Content{}, remedy.Wrap(errors.New("no server has a copy of the volume"),
					"bring back a server that had one, or run `atoll backup restore --replace %s`", claimOf(v))
			}
			taken := time.Now()
			view, err := a.service.freeze(ctx, v)
			if err != nil {
				return repository.Content{}, remedy.Wrap(fmt.Errorf("freeze the volume: %w", err), "check `atoll volume list`")
			}
			defer func() { _ = view.Close() }() // only read
			return a.round.Save(ctx, stream, view, taken)
		},
		committed: func(c repository.Content) {
			if a.record.Last == nil {
				a.record.Last = map[string]time.Time{}
			}
			a.record.Last[v.ID] = c.Taken
		},
	}
}

func claimOf(v api.Volume) string { return v.Namespace + "/" + v.Claim }

// snapshotJob is due when the newest snapshot is old, or would not bring back the claims that the backup holds.
func (a *attempt) snapshotJob() (j job, due bool) {
	volumes := make([]string, len(a.volumes))
	for i, v := range a.volumes {
		volumes[i] = fmt.Sprint(v.ID, claimOf(v), v.SizeBytes)
	}
	of, last := fingerprint(volumes, a.spec.Recipients), a.round.Previous().Snapshot
	due = a.requested || last == nil || !a.round.Intact(*last) || a.record.SnapshotOf != of || time.Since(last.Taken).Abs() >= snapshotEvery
	return job{
		stream: repository.SnapshotStream, title: "the site's snapshot",
		save: func(ctx context.Context) (repository.Content, error) {
			taken := time.Now()
			file, err := a.service.cfg.Snapshot(ctx, a.recipients)
			if err != nil {
				return repository.Content{}, err
			}
			defer func() { _ = file.Close() }() // only read
			info, err := file.Stat()
			if err != nil {
				return repository.Content{}, err
			}
			return a.round.Save(ctx, repository.SnapshotStream, repository.FileView(file, info.Size()), taken)
		},
		committed: func(repository.Content) { a.record.SnapshotOf = of },
	}, due
}

func (a *attempt) attachmentJob(attach api.Attacher) job {
	return job{
		stream: repository.AttachmentStream, title: "the site's objects",
		save: func(ctx context.Context) (repository.Content, error) {
			taken := time.Now()
			data, err := attach(ctx)
			if err != nil {
				return repository.Content{}, err
			} else if len(data) > maxAttachmentBytes {
				return repository.Content{}, fmt.Errorf("they have %d bytes, and the limit is %d", len(data), maxAttachmentBytes)
			}
			return a.round.Save(ctx, repository.AttachmentStream, repository.FileView(bytes.NewReader(data), int64(len(data))), taken)
		},
		committed: func(repository.Content) {},
	}
}

// save runs jobs and commits those that succeed, so that one failing volume does not cost the others their backup.
func (a *attempt) save(ctx context.Context, jobs []job, deadline time.Time) error {
	limited := ctx
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		limited, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	began, saved, added := time.Now(), map[string]repository.Content{}, int64(0)
	for _, j := range jobs {
		c, err := j.save(limited)
		switch {
		case err == nil:
			saved[j.stream], added = c, added+c.AddedBytes
		case ctx.Err() != nil:
			return ctx.Err()
		case limited.Err() != nil, errors.Is(err, errVolumeChanged) && !a.requested:
			a.postponed = true
		default:
			a.problems = append(a.problems, fmt.Errorf("%s: %w", j.title, err))
		}
	}
	if len(saved) == 0 {
		return nil
	}
	made, err := a.round.Commit(ctx, a.manifest(saved))
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if c, ok := saved[j.stream]; ok {
			j.committed(c)
			a.record.Saved = append(a.record.Saved, j.stream)
		}
	}
	a.record.Newest = made.Time
	a.service.cfg.Log.Info("backup saved", "name", made.Name, "bytes", added, "took", time.Since(began).Round(time.Millisecond))
	return store(ctx, a.service.cfg.KV, scheduleKey, a.record)
}

// manifest carries over from the previous backup what the site still has and this attempt has not saved.
func (a *attempt) manifest(saved map[string]repository.Content) repository.Backup {
	newest := func(stream string) *repository.Content {
		if c, ok := saved[stream]; ok {
			return &c
		}
		return a.round.Previous().Content(stream)
	}
	b := repository.Backup{Time: time.Now(), Snapshot: newest(repository.SnapshotStream), Attachment: newest(repository.AttachmentStream)}
	for _, v := range a.volumes {
		if c := newest(repository.VolumeStream(v.Namespace, v.Claim)); c != nil {
			b.Volumes = append(b.Volumes, repository.Volume{Namespace: v.Namespace, Claim: v.Claim, Content: *c})
		}
	}
	return b
}

func (a *attempt) prune(ctx context.Context) error {
	streams := []string{repository.AttachmentStream} // an interrupted snapshot is of no use to the next one
	for _, v := range a.volumes {
		streams = append(streams, repository.VolumeStream(v.Namespace, v.Claim))
	}
	pinned := a.pinned
	if name := a.service.reading.Load(); name != nil {
		pinned = append(slices.Clone(pinned), *name)
	}
	return a.round.Prune(ctx, repository.Retention(a.spec.Retention()), pinned, streams)
}
