package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	maxRefs        = 100_000
	maxUpdates     = 10_000 // of one push: each is audited
	maxOptions     = 64
	maxOptionBytes = 4096
	maxRefused     = 4 << 30 // bytes of a push that are still read when it is refused already
)

// request is a push as it was sent, without the pack.
type request struct {
	updates []Update
	caps    map[string]string
	options []string
}

// readRequest reads commands and options; the pack follows. No commands are no error: git asks so whether it may push.
func readRequest(p *packetReader, limits Limits) (request, error) {
	req := request{caps: map[string]string{}}
	for {
		line, flush, err := p.line()
		if err != nil {
			if errors.Is(err, io.EOF) && len(req.updates) == 0 {
				return req, nil
			}
			return req, fmt.Errorf("read commands: %w", err)
		}
		if flush {
			break
		}
		if command, caps, first := strings.Cut(line, "\x00"); first {
			line, req.caps = command, capabilities(caps)
		}
		if strings.HasPrefix(line, "shallow ") {
			continue // whether all parents are here is checked anyway
		}
		parts := strings.SplitN(line, " ", 3)
		if len(parts) != 3 || !plumbing.IsHash(parts[0]) || !plumbing.IsHash(parts[1]) || len(parts[0]) != 40 || len(parts[1]) != 40 {
			return req, errors.New("read commands: a line makes no sense")
		}
		if most := min(limits.Refs, maxUpdates); len(req.updates) == most {
			return req, remedy.Wrap(fmt.Errorf("more than %d refs in a push", most), "push the branches and tags in several parts")
		}
		req.updates = append(req.updates, Update{Ref: parts[2], Old: noZero(parts[0]), New: noZero(parts[1])})
	}
	if _, ok := req.caps["push-options"]; !ok || len(req.updates) == 0 {
		return req, nil
	}
	for {
		line, flush, err := p.line()
		if err != nil {
			return req, fmt.Errorf("read options: %w", err)
		}
		if flush {
			return req, nil
		}
		if len(req.options) == maxOptions || len(line) > maxOptionBytes {
			return req, errors.New("too many or too long push options")
		}
		req.options = append(req.options, line)
	}
}

func noZero(hash string) string {
	if strings.Trim(hash, "0") == "" {
		return ""
	}
	return hash
}

// terminal is where people see what happens.
type terminal struct {
	report func(text string) // the report, on channel 1
	out    io.Writer         // remote: lines
}

// receive takes a push.
func (s *Server) receive(w http.ResponseWriter, r *http.Request, name, user string, body io.Reader) {
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Limits.Time)
	defer cancel()
	packets := newPacketReader(body)
	req, err := readRequest(packets, s.cfg.Limits)
	if err != nil && len(req.updates) == 0 {
		errorPacket(w, "%s", err)
		return
	}
	if len(req.updates) == 0 {
		_, _ = io.WriteString(w, flushPacket) // the client has gone
		return
	}
	push := Push{Repo: name, User: user, Options: req.options, Updates: req.updates}
	t, finish := newTerminal(w, req.caps)
	defer finish()
	var q *quarantine
	if err == nil {
		q, err = s.takePack(ctx, name, push, packets.r)
	}
	if q != nil {
		defer q.remove()
	}
	status := "ok"
	if err != nil {
		status = oneLine(err)
		if errors.Is(err, errDamagedPack) && r.ProtoMajor == 2 {
			err = remedy.Wrap(err, "git config http.version HTTP/1.1, then push again: libcurl 7.88 and 8.0 repeat data over HTTP/2")
		}
		// Git reads no answer before it has sent all: if the connection ended earlier, nobody would see the reason.
		_, _ = io.CopyN(io.Discard, r.Body, maxRefused)
	} else {
		err = s.apply(ctx, push, q, t.out)
	}
	if err != nil {
		s.cfg.Log.Info("push refused", "repo", name, "user", user, "err", oneLine(err))
		if text := err.Error(); strings.Contains(text, "\n") { // git shows one line beside the ref
			fmt.Fprintln(t.out, text)
		}
		for _, try := range remedy.All(err) {
			fmt.Fprintf(t.out, "try: %s\n", try)
		}
	}
	t.report(report(push, status, err))
}

// newTerminal sets up the answer: through a side-band when the client takes it, else the report alone.
func newTerminal(w http.ResponseWriter, caps map[string]string) (*terminal, func()) {
	p := &packetWriter{w: w}
	control := http.NewResponseController(w)
	if _, ok := caps["side-band-64k"]; !ok {
		return &terminal{report: func(text string) { _, _ = io.WriteString(w, text) }, out: io.Discard}, func() {}
	}
	// Text may have to appear before the whole request was read.
	_ = control.EnableFullDuplex() // HTTP/2 has it anyway
	t := &terminal{
		report: func(text string) { _, _ = band{to: p, channel: 1}.Write([]byte(text)) }, // an error stays in p, and there is nobody to tell
		out:    printable.NewWriter(band{to: p, channel: 2, done: func() { _ = control.Flush() }}),
	}
	return t, p.flush
}

// report is what git prints about each ref. All are refused when one is: a push is one change.
func report(push Push, unpack string, err error) string {
	var b strings.Builder
	p := &packetWriter{w: &b}
	p.line("unpack %s", unpack)
	for _, u := range push.Updates {
		var refused *refError
		switch {
		case err == nil:
			p.line("ok %s", u.Ref)
		case errors.As(err, &refused) && refused.ref != u.Ref:
			p.line("ng %s another ref of this push was refused", u.Ref)
		case errors.As(err, &refused):
			p.line("ng %s %s", u.Ref, oneLine(refused.err))
		default:
			p.line("ng %s %s", u.Ref, oneLine(err))
		}
	}
	p.flush()
	return b.String()
}

// refError is about one ref.
type refError struct {
	ref string
	err error
}

func (e *refError) Error() string { return e.ref + ": " + e.err.Error() }
func (e *refError) Unwrap() error { return e.err }

func oneLine(err error) string {
	text, _, _ := strings.Cut(err.Error(), "\n")
	if len(text) > 300 {
		text = text[:300] + "..."
	}
	return printable.Line(text)
}

// takePack brings the pack of a push into quarantine. A push that only deletes has none, and the result is nil.
func (s *Server) takePack(ctx context.Context, name string, push Push, r io.Reader) (*quarantine, error) {
	for _, u := range push.Updates {
		if u.New != "" {
			q, err := newQuarantine(filepath.Join(s.dir(name), quarantineFolder))
			if err != nil {
				return nil, err
			}
			return q, s.fill(ctx, q, r, s.cfg.Limits)
		}
	}
	return nil, nil
}

// apply checks a push, asks the hook, and makes it so.
func (s *Server) apply(ctx context.Context, push Push, q *quarantine, out io.Writer) error {
	lock := s.lock(push.Repo)
	lock.Lock()
	defer lock.Unlock()
	repo, err := s.open(push.Repo)
	if err != nil {
		return err
	}
	objects := repo.objects
	if q != nil {
		objects = layered{repo.objects, q.objects()}
	}
	if err := s.checkUpdates(ctx, repo, push, q); err != nil {
		return err
	}
	// A plan stores no ref, but only the hook knows whether it makes one.
	overLimit := checkRefCount(repo, push.Updates, s.cfg.Limits.Refs)
	if overLimit != nil && !push.Has("plan") {
		return overLimit
	}
	if hook := s.cfg.Hooks.PreReceive; hook != nil {
		push.objects, push.stored = objects, repo.objects
		tree := func(hash string) (fs.FS, error) { return openTree(objects, plumbing.NewHash(hash), s.cfg.Limits) }
		if err := hook(ctx, push, tree, out); err != nil {
			return err
		}
	}
	if overLimit != nil {
		return overLimit
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("the push took too long, or was given up: %w", err)
	}
	if err := s.commit(ctx, repo, push, q); err != nil {
		return err
	}
	s.cfg.Log.Info("push accepted", "repo", push.Repo, "user", push.User, "ref", push.Updates[0].Ref, "commit", push.Updates[0].New)
	if hook := s.cfg.Hooks.PostReceive; hook != nil {
		// The client may leave now; the push has happened.
		if err := hook(context.WithoutCancel(ctx), push, out); err != nil {
			s.cfg.Log.Error("work after a push failed", "repo", push.Repo, "err", err)
			fmt.Fprintf(out, "accepted, but: %s\n", oneLine(err))
		}
	}
	if err := s.tidy(repo, time.Now()); err != nil {
		s.cfg.Log.Warn("packs were not joined", "repo", push.Repo, "err", err)
	}
	return nil
}

// commit makes the objects of a push part of the repository, then moves the refs. Between both a power cut leaves objects that nobody names.
func (s *Server) commit(ctx context.Context, repo *repository, push Push, q *quarantine) error {
	if q != nil {
		if err := q.release(filepath.Join(repo.dir, "objects", "pack")); err != nil {
			return remedy.Wrap(fmt.Errorf("keep the objects: %w", err), "see that the disk of the hub has room")
		}
	}
	refs := maps.Clone(repo.refs)
	for _, u := range push.Updates {
		if u.New == "" {
			delete(refs, u.Ref)
		} else {
			refs[u.Ref] = plumbing.NewHash(u.New)
		}
	}
	if !push.shallow.IsZero() {
		refs[shallowRef(push.shallow)] = push.shallow
	}
	if err := writeShallowFile(repo.dir, refs); err != nil {
		return remedy.Wrap(fmt.Errorf("record where history ends: %w", err), "see that the disk of the hub has room")
	}
	text := refsText(refs)
	if s.cfg.Keep != nil {
		if err := s.cfg.Keep(ctx, push.Repo, repo.dir, refsText(repo.refs), text); err != nil {
			return err
		}
	}
	if err := atomicfile.Write(filepath.Join(repo.dir, refsFile), text, 0o600); err != nil {
		return remedy.Wrap(fmt.Errorf("move the refs: %w", err), "see that the disk of the hub has room")
	}
	repo.cache.wroteRefs(text, refs)
	return nil
}

// checkRefCount refuses a push that adds refs beyond the limit. Moving, deleting and replacing refs always works.
func checkRefCount(repo *repository, updates []Update, limit int) error {
	added, last := 0, ""
	for _, u := range updates {
		switch {
		case u.Old == "" && u.New != "":
			added, last = added+1, u.Ref
		case u.Old != "" && u.New == "":
			added--
		}
	}
	if added <= 0 || len(repo.refs)-len(shallowCommits(repo.refs))+added <= limit {
		return nil
	}
	return remedy.Wrap(&refError{last, fmt.Errorf("the repository would have more than %d branches and tags", limit)},
		"delete old tags (git push REMOTE --delete TAG...), or push without tags: releases do not need them")
}

// checkUpdates checks names and old values of refs, that released history only grows, and that all objects are there and make sense.
func (s *Server) checkUpdates(ctx context.Context, repo *repository, push Push, q *quarantine) error {
	seen := map[string]bool{}
	for _, u := range push.Updates {
		refuse := func(format string, args ...any) error { return &refError{u.Ref, fmt.Errorf(format, args...)} }
		current := noZero(repo.refs[u.Ref].String())
		switch {
		case !validRef(u.Ref):
			return refuse("not a name for a branch or tag")
		case seen[u.Ref]:
			return refuse("stands twice in one push")
		case current != u.Old:
			return remedy.Wrap(refuse("somebody else has pushed; fetch first"), "git pull --rebase, then push again")
		case u.New == "" && u.Ref == DefaultBranch:
			return refuse("this branch is what sites run; it cannot be deleted")
		}
		seen[u.Ref] = true
	}
	if err := checkNesting(repo.refs, push.Updates); err != nil {
		return err
	}
	check := s.newChecker(ctx, repo, push, q)
	for _, u := range push.Updates {
		if u.New == "" {
			continue
		}
		if err := check.tip(u); err != nil {
			return &refError{u.Ref, err}
		}
		if protected, err := s.isProtected(ctx, push, u); err != nil {
			return err
		} else if !protected {
			continue
		}
		if err := check.grows(repo, u); err != nil {
			return &refError{u.Ref, err}
		}
	}
	return nil
}

// isProtected reports whether an update moves a branch that must not be rewritten.
func (s *Server) isProtected(ctx context.Context, push Push, u Update) (bool, error) {
	switch {
	case push.pulled || u.Old == "":
		return false, nil
	case u.Ref == DefaultBranch || s.cfg.Released == nil:
		return u.Ref == DefaultBranch, nil
	}
	released, err := s.cfg.Released(ctx, push.Repo)
	return u.Ref == released, err
}

// grows refuses to rewrite a branch: releases name its commits.
func (c *checker) grows(repo *repository, u Update) error {
	objects := layered{c.main, c.main}
	if c.push != nil {
		objects.push = c.push
	}
	old := plumbing.NewHash(u.Old)
	queue, seen := []plumbing.Hash{plumbing.NewHash(u.New)}, map[plumbing.Hash]bool{}
	for len(queue) > 0 {
		h := queue[0]
		queue = queue[1:]
		if h == old {
			return nil
		}
		if seen[h] || repo.isShallow(h) {
			continue
		}
		seen[h] = true
		commit, err := object.GetCommit(objects, h)
		if err != nil {
			return fmt.Errorf("read commit %s: %w", h, err)
		}
		queue = append(queue, commit.ParentHashes...)
	}
	return remedy.Wrap(errors.New("would rewrite history that releases name"), "git pull --rebase instead of pushing with --force; git revert undoes a commit")
}

// quarantine is where a pack waits until it is accepted.
type quarantine struct{ dir string }

func newQuarantine(parent string) (*quarantine, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, fmt.Errorf("make quarantine: %w", err)
	}
	dir, err := os.MkdirTemp(parent, "push-")
	if err != nil {
		return nil, fmt.Errorf("make quarantine: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "objects", "pack"), 0o700); err != nil {
		return nil, fmt.Errorf("make quarantine: %w", err)
	}
	return &quarantine{dir: dir}, nil
}

func (q *quarantine) remove() { _ = os.RemoveAll(q.dir) } // at the next start at the latest

// release moves the pack into the folder of accepted ones. The index comes first: go-git looks for packs and fails when one has no index,
// git looks for indexes and passes over those without a pack.
func (q *quarantine) release(to string) error {
	if err := os.MkdirAll(to, 0o700); err != nil { // a backup of an empty repository has no such directory
		return err
	}
	from := filepath.Join(q.dir, "objects", "pack")
	for _, ext := range []string{".idx", ".pack"} {
		names, err := filepath.Glob(filepath.Join(from, "pack-*"+ext))
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := os.Rename(name, filepath.Join(to, filepath.Base(name))); err != nil {
				return err
			}
		}
		if err := atomicfile.SyncDir(to); err != nil {
			return err
		}
	}
	return nil
}
