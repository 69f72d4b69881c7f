// Package upgrade tries another version of the program, and goes on with the one before when the new one does not become healthy.
//
// Nothing is asked of a new program but to say its version. The init system starts the same file as ever, and that stays the old program until
// the new one has shown that it works: the old one reads the record first of all, counts, and becomes the new one (execve, so the init
// system sees one process). One that ends before it is healthy, three times, is not tried again. One that runs and does not become
// healthy says so and ends (the caller's watch); one that hangs is ended by a Guard, which is the old program too.
//
// A version is known by the SHA-256 of its file. On disk, in Slot.Dir: staged (the new program, whole), previous (the one before, kept
// afterwards for a person), record.json (what was begun); beside the program's own file, with the ending .next, the one that is
// tried. It takes its place by a rename. A power cut counts as an end, and the trial goes on.
//
// On a full disk a start cannot be counted, and then the new program is not started: the old one goes on. A trial that ends there ends for good, for
// the file of the new program goes first, which needs no room.
package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/upgrade/frame"
)

// Errors on which callers decide.
var (
	ErrRestart = errors.New("another version of the binary is to run") // of Begin and Back: end the process, to be started again
	ErrNotIt   = errors.New("the file is not the binary that was announced")
	ErrRecord  = errors.New("the record of the last upgrade is of no use") // the program that runs goes on as ever
)

// State of an upgrade.
type State string

// The states.
const (
	Trying State = "trying" // the new program is to show that it works
	Done   State = "done"
	Failed State = "failed" // the previous program runs again
)

// Record is what is known of the last upgrade.
type Record struct {
	State    State     `json:"state"`
	From     string    `json:"from"` // SHA-256 of the program before
	To       string    `json:"to"`
	Version  string    `json:"version"` // of the new program, as it says itself
	Began    time.Time `json:"began"`
	Attempts int       `json:"attempts"` // how many times the new program was started
	Why      string    `json:"why,omitempty"`
	Wish     string    `json:"wish,omitempty"` // whose upgrade it was, for who asks again
}

const recordFormat versioned.Format = 1

// mostAttempts is how many times a new program is started that does not come as far as being healthy.
const mostAttempts = 3

// Program is one that was staged.
type Program struct {
	Sum     string `json:"sum"`     // SHA-256
	Version string `json:"version"` // as it says itself
}

// Slot is the place of the program on this machine.
type Slot struct {
	Dir string // of the files beside it
	Exe string // the file that the init system starts
	// Running is where the program that runs can be read, /proc/self/exe: it may be on trial, and somebody may have put another one into Exe.
	// Empty: in Exe.
	Running string
	// Own is the SHA-256 of that program, for who keeps it: a slow disk takes ten seconds to read it once more. nil: it is read.
	Own func() (string, error)
	// Write writes the record; nil: atomicfile.Write.
	Write func(path string, data []byte, perm fs.FileMode) error
	// Accept, if set, may refuse a binary that is being staged. An ErrNotIt makes the refusal final.
	Accept func(ctx context.Context, file string) error
}

const nextSuffix = ".next"

// ExeOf is the file that the init system starts, for a program that runs from a file: during its trial that is another one.
func ExeOf(file string) string { return strings.TrimSuffix(file, nextSuffix) }

// Next is the file of the program on trial.
func (s Slot) Next() string { return s.Exe + nextSuffix }

func (s Slot) staged() string   { return filepath.Join(s.Dir, "staged") }
func (s Slot) Previous() string { return filepath.Join(s.Dir, "previous") }
func (s Slot) record() string   { return filepath.Join(s.Dir, "record.json") }
func (s Slot) running() string  { return cmp.Or(s.Running, s.Exe) }

// Current is the SHA-256 of the program that runs.
func (s Slot) Current() (string, error) {
	if s.Own != nil {
		return s.Own()
	}
	return Sum(s.running())
}

// Read returns the record; the zero one when there was no upgrade.
func (s Slot) Read() (r Record, err error) {
	data, err := os.ReadFile(s.record())
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err := recordFormat.Check(s.record(), data); err != nil {
		return r, err
	}
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return Record{}, fmt.Errorf("read what the last upgrade was: %w", err)
	}
	return r, nil
}

func (s Slot) write(r Record) error {
	if err := recordFormat.CheckFile(s.record()); err != nil {
		return err
	}
	data, err := recordFormat.MarshalIndent(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return fmt.Errorf("make the directory for upgrades: %w", err)
	}
	write := s.Write
	if write == nil {
		write = atomicfile.Write
	}
	return write(s.record(), append(data, '\n'), 0o600)
}

// Stage keeps a program for Begin. want is its SHA-256; empty for whatever it is. It is executed to say its version.
func (s Slot) Stage(ctx context.Context, from io.Reader, want string) (p Program, err error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return p, fmt.Errorf("make the directory for upgrades: %w", err)
	}
	if err := s.Room(); err != nil {
		return p, err
	}
	file, err := os.CreateTemp(s.Dir, StagedPrefix+"*")
	if err != nil {
		return p, fmt.Errorf("keep the new binary: %w", err)
	}
	defer os.Remove(file.Name())
	h := sha256.New() // on the way: a slow disk takes ten seconds to read it once more
	_, err = io.Copy(io.MultiWriter(file, h), from)
	written, statErr := file.Stat()
	if err = errors.Join(err, statErr, file.Chmod(0o755), file.Sync(), file.Close()); err != nil {
		return p, remedy.Wrap(fmt.Errorf("keep the new binary: %w", err), "free space on the disk of the data directory")
	}
	p.Sum = hex.EncodeToString(h.Sum(nil))
	if p.Version, err = says(ctx, file.Name()); err != nil { // a download unpacks itself by that
		return p, err
	}
	if now, err := os.Stat(file.Name()); err != nil || !os.SameFile(now, written) { // it did
		if p.Sum, err = Sum(file.Name()); err != nil {
			return p, err
		}
	} else if packed(file.Name()) { // it ran from elsewhere
		return p, remedy.Wrap(errors.New("the new version could not unpack itself"), "free space on the disk of the data directory")
	}
	if want != "" && p.Sum != want {
		return p, fmt.Errorf("%w: it was changed on its way", ErrNotIt)
	}
	if s.Accept != nil {
		if err := s.Accept(ctx, file.Name()); err != nil {
			return p, err
		}
	}
	if err := os.Rename(file.Name(), s.staged()); err != nil {
		return p, fmt.Errorf("keep the new binary: %w", err)
	}
	return p, atomicfile.SyncDir(s.Dir)
}

// sayAgain is the pause before a program is asked once more what it is: it may have lacked memory.
const sayAgain = 20 * time.Second

// says is the version that a program says of itself. Errors: ErrNotIt for one that is made for something else, or ends mostAttempts times without a version.
func says(ctx context.Context, program string) (version string, err error) {
	for attempt := 1; ; attempt++ {
		out, err := exec.CommandContext(ctx, program, "version").Output()
		version, _, _ = strings.Cut(strings.TrimSpace(string(out)), "\n") // after it come those of its parts
		if err == nil && strings.HasPrefix(version, "atoll ") {
			return version, nil
		}
		if strings.HasPrefix(version, refusalPrefix) {
			return "", Refusal(version)
		}
		var ended *exec.ExitError
		if errors.As(err, &ended) {
			err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(ended.Stderr[:min(len(ended.Stderr), 300)])) // the rest is for who wrote it
		}
		if ctx.Err() == nil && (err == nil || errors.Is(err, syscall.ENOEXEC) || attempt == mostAttempts) {
			return version, remedy.Wrap(fmt.Errorf("%w: it does not run as atoll on this machine: %w", ErrNotIt, cmp.Or(err, errors.New(version))), "use the file for this machine's processor")
		}
		select {
		case <-time.After(sayAgain):
		case <-ctx.Done():
			return version, fmt.Errorf("have the new version say what it is: %w", ctx.Err())
		}
	}
}

// packed tells whether a file is a download that has not unpacked itself.
func packed(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return false
	}
	_, err = frame.Read(file, info.Size())
	return err == nil
}

// copiesAtOnce is how many programs of the size of this one an upgrade needs room for: staged, tried, and what the new one unpacks.
const copiesAtOnce = 3

// Room refuses an upgrade that would fill the disk, on which the datastore writes too. The program may be on another one, which has to take one more.
func (s Slot) Room() error {
	program, err := os.Stat(s.running())
	if err != nil {
		return err
	}
	size := uint64(program.Size()) //nolint:gosec // sizes are positive
	return cmp.Or(room(s.Dir, copiesAtOnce*size), room(filepath.Dir(s.Exe), size))
}

func room(dir string, need uint64) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return fmt.Errorf("look for room for the new binary: %w", err)
	}
	if free := disk.Bavail * uint64(disk.Bsize); free < need { //nolint:gosec // as above
		return remedy.Wrap(fmt.Errorf("there is no room for another version: %s are free in %s and %s are needed", prose.Bytes(free), dir, prose.Bytes(need)), "free space on the disk of %s", dir)
	}
	return nil
}

// Begin has the staged program tried, which p is. wish tells this upgrade from others with the same program. It returns ErrRestart when the process has to end
// now, nil when that program runs already.
func (s Slot) Begin(p Program, wish string, now time.Time) error {
	from, err := s.Current()
	if err != nil {
		return err
	}
	if from == p.Sum {
		return nil
	}
	if err := recordFormat.CheckFile(s.record()); err != nil {
		return err
	}
	// Somebody may have put another program into the file. The one that is known to work is to look after the trial.
	if !sameFile(s.running(), s.Exe) {
		if err := copyTo(s.running(), s.Exe, from); err != nil {
			return fmt.Errorf("put the binary that runs in its place again: %w", err)
		}
	}
	if err := linkTo(s.Exe, s.Previous(), from); err != nil {
		return fmt.Errorf("keep the previous binary: %w", err)
	}
	if err := copyTo(s.staged(), s.Next(), p.Sum); err != nil {
		return fmt.Errorf("put the new binary beside the old one: %w", err)
	}
	if err := s.write(Record{State: Trying, From: from, To: p.Sum, Version: p.Version, Began: now, Wish: wish}); err != nil {
		return err
	}
	return ErrRestart
}

// Start is what a process has to do that starts.
type Start string

// The answers of Starting.
const (
	AsEver Start = "as ever"
	Become Start = "become the new program" // the one in Next
	Trial  Start = "trial"                  // it is the new program, and has to show that it works
)

// Starting is called first of all. A record that cannot be read or written keeps no node from starting: the program that the init system starts is
// the one that is known to work. The error is an ErrRecord then.
func (s Slot) Starting() (Start, error) {
	s.clean()
	r, err := s.Read()
	if errors.Is(err, versioned.ErrNewer) {
		return AsEver, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	if err != nil {
		aside := s.record() + ".damaged"
		return AsEver, remedy.Wrap(fmt.Errorf("%w; the file is %s now: %w", ErrRecord, aside, errors.Join(err, os.Rename(s.record(), aside))),
			"nothing, if `atoll version` shows the version that you want; else upgrade again")
	}
	if r.State != Trying {
		return AsEver, nil
	}
	self, err := s.Current()
	if err != nil {
		return AsEver, err
	}
	_, err = os.Stat(s.Next())
	switch {
	case self == r.To && err != nil: // power failed right after it had taken its place
		return AsEver, s.End(Done, "")
	case self == r.To:
		return Trial, nil
	case self != r.From:
		return AsEver, s.End(Failed, "somebody has put another binary in its place")
	case err != nil:
		return AsEver, s.End(Failed, "the file of the new binary is not there any more")
	case r.Attempts >= mostAttempts:
		return AsEver, s.End(Failed, fmt.Sprintf("it ended %d times before it was healthy", mostAttempts))
	}
	r.Attempts++
	if err := s.write(r); err != nil { // one that nobody counts might end for ever
		return AsEver, unwritten(err)
	}
	return Become, nil
}

// clean removes copies that a power cut has left half written, each as large as the program. Those of the installer, .atoll-install.*, are its own.
func (s Slot) clean() {
	for _, pattern := range []string{
		filepath.Join(s.Dir, ".staged-*"), filepath.Join(s.Dir, "..staged-*"), // the second are of a download that was unpacking itself
		filepath.Join(s.Dir, ".atoll-[0-9]*"), filepath.Join(filepath.Dir(s.Exe), ".atoll-[0-9]*"),
	} {
		files, _ := filepath.Glob(pattern) // the patterns are good
		for _, file := range files {
			_ = os.Remove(file) // a disk that cannot do it has other things to tell
		}
	}
}

// Works is told that the new program is healthy: it takes its place. It has done so when the error is an ErrRecord; End is to be tried again.
func (s Slot) Works() error {
	if err := os.Rename(s.Next(), s.Exe); err != nil {
		return fmt.Errorf("put the new binary in place: %w", err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(s.Exe)); err != nil {
		return err
	}
	if err := os.Remove(s.staged()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.End(Done, "")
}

// Back ends the trial; the program of before has never left its place. It returns ErrRestart: the process has to end now, whatever the disk says.
func (s Slot) Back(why string) error {
	_ = os.Remove(s.staged()) // on a full disk this is the room for the record; whoever tries again brings the program again
	return errors.Join(ErrRestart, s.End(Failed, why))
}

// End writes down what became of a trial. Errors: ErrRecord.
func (s Slot) End(state State, why string) error {
	// What is not there is not tried again, whatever becomes of the record.
	gone := os.Remove(s.Next())
	if errors.Is(gone, fs.ErrNotExist) {
		gone = nil
	}
	r, err := s.Read()
	if err == nil {
		r.State, r.Why = state, why
		err = s.write(r)
	}
	if err := errors.Join(err, gone); err != nil {
		return unwritten(err)
	}
	return nil
}

func unwritten(err error) error {
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrRecord, err), "free space on the disk of the data directory, then upgrade again if `atoll version` does not show the version that you want")
}

// Sum is the SHA-256 of a file, in hexadecimal.
func Sum(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	h := sha256.New()
	if _, err := io.Copy(h, file); err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

func sameFile(one, other string) bool {
	a, errA := os.Stat(one)
	b, errB := os.Stat(other)
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// linkTo is copyTo that takes neither time nor room where both are on one file system. Not for what the init system starts: SELinux labels a file by
// where it was made.
func linkTo(from, to, sum string) error {
	link := to + ".link"
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if os.Link(from, link) != nil {
		return copyTo(from, to, sum)
	}
	defer os.Remove(link) // a rename leaves it when both are one file already
	if err := os.Rename(link, to); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// copyTo replaces a program by a copy of another, whose SHA-256 is known: whole, or not at all.
func copyTo(from, to, sum string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.CreateTemp(filepath.Dir(to), ".atoll-*")
	if err != nil {
		return err
	}
	defer os.Remove(out.Name())
	h := sha256.New()
	_, err = io.Copy(io.MultiWriter(out, h), in)
	if err = errors.Join(err, out.Chmod(0o755), out.Sync(), out.Close()); err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != sum {
		return remedy.Wrap(fmt.Errorf("%w: %s is not what was written there", ErrNotIt, from), "upgrade again; if it comes back, replace the disk")
	}
	if err := os.Rename(out.Name(), to); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}
