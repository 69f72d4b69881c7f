package podlogs_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/podlogs"
)

// node plays the runtime and the kubelet for one container, and the spool.
type node struct {
	t          *testing.T
	root, log  string
	pods       []podlogs.Pod
	follower   *podlogs.Follower
	clock      time.Time
	got        []string
	checkpoint []byte
	diskErr    error
}

func newNode(t *testing.T) *node {
	n := &node{t: t, root: t.TempDir(), pods: []podlogs.Pod{{Dir: "shop_pos_1", Wanted: true}}, clock: time.Unix(1798300000, 0).UTC()}
	n.log = filepath.Join(n.root, "shop_pos_1", "app", "0.log")
	n.must(os.MkdirAll(filepath.Dir(n.log), 0o700))
	n.restart()
	t.Cleanup(func() { n.follower.Close() })
	return n
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) restart() {
	if n.follower != nil {
		n.follower.Close()
	}
	var err error
	n.follower, err = podlogs.New(n.root, n.checkpoint)
	n.must(err)
}

func (n *node) raw(text string) {
	file, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	n.must(err)
	_, err = file.WriteString(text)
	n.must(errors.Join(err, file.Close()))
}

// write takes lines without their time.
func (n *node) write(lines ...string) {
	var text strings.Builder
	for _, line := range lines {
		n.clock = n.clock.Add(time.Second)
		text.WriteString(n.clock.Format(time.RFC3339Nano) + " " + line + "\n")
	}
	n.raw(text.String())
}

func (n *node) rotate() {
	n.clock = n.clock.Add(time.Second)
	rotated, err := filepath.Glob(n.log + ".*[0-9]")
	n.must(err)
	for _, name := range rotated {
		n.must(os.Rename(name, name+".gz"))
	}
	n.must(os.Rename(n.log, n.log+"."+n.clock.Format("20060102-150405")))
	n.raw("")
}

func (n *node) poll(times int) {
	for range times {
		err := n.follower.Poll(n.pods, func(logs []telemetry.Log, checkpoint []byte) error {
			if n.diskErr != nil {
				return n.diskErr
			}
			for _, l := range logs {
				for _, line := range l.Lines {
					n.got = append(n.got, line.Text)
				}
			}
			n.checkpoint = checkpoint
			return nil
		})
		if err != nil && !errors.Is(err, n.diskErr) {
			n.t.Fatal(err)
		}
	}
}

func (n *node) want(lines ...string) {
	n.t.Helper()
	if !slices.Equal(n.got, lines) {
		n.t.Fatalf("got %d lines %.12q, want %d lines %.12q", len(n.got), n.got, len(lines), lines)
	}
}

func TestEachLineOnceThroughRotationsRestartsAndFailedWrites(t *testing.T) {
	for seed := range uint64(20) {
		n, random := newNode(t), rand.New(rand.NewPCG(seed, 1))
		var want []string
		write := func() {
			want = append(want, fmt.Sprint(seed, "-", len(want)))
			n.write("stdout F " + want[len(want)-1])
		}
		for range 10 {
			write()
			n.rotate()
			for range 8 {
				switch n.diskErr = nil; random.IntN(4) {
				case 0:
					n.restart()
				case 1:
					n.diskErr = errors.New("no space")
				case 2:
					write()
				}
				n.poll(random.IntN(2))
			}
			n.diskErr = nil
			n.poll(4)
		}
		n.want(want...)
	}
}

func TestLongAndBrokenLines(t *testing.T) {
	n := newNode(t)
	n.write("stdout P a", "stderr F x", "stdout P b", "stdout F c", "stdout F ", "stdout P d")
	n.poll(1)
	n.want("abc", "x", "")
	n.write("stdout F e", "stdout P last words")
	n.poll(2)
	n.raw("\x00\x00\x00")
	n.write("stdout F after a power cut")
	n.poll(1)
	n.want("abc", "x", "", "de", "last words", "after a power cut")

	n.got = nil
	n.write(append(slices.Repeat([]string{"stdout P " + strings.Repeat("x", 16<<10)}, 40), "stdout F !")...)
	n.poll(1)
	if joined := strings.Join(n.got, ""); len(n.got) != 3 || joined != strings.Repeat("x", 40<<14)+"!" {
		t.Errorf("a line of 640 KiB became %d lines of %d bytes", len(n.got), len(joined))
	}
}

func TestDeletedPodIsReadToItsEnd(t *testing.T) {
	deletePod(t, false)
	deletePod(t, true)
}

func deletePod(t *testing.T, reboot bool) {
	n := newNode(t)
	n.write("stdout F hello")
	n.poll(1)
	n.write("stdout F goodbye")
	if n.pods = nil; reboot {
		n.restart()
		n.follower.Hold()
	}
	n.must(os.RemoveAll(filepath.Join(n.root, "shop_pos_1")))
	n.poll(3)
	n.want("hello", "goodbye")
}

func TestOptingOut(t *testing.T) {
	n := newNode(t)
	n.write("stdout F one")
	for _, step := range []struct {
		wanted bool
		lines  int
	}{{false, 0}, {true, 2}, {false, 2}, {true, 4}} {
		n.pods[0].Wanted = step.wanted
		if n.poll(2); len(n.got) != step.lines {
			t.Fatalf("%+v: got %q", step, n.got)
		}
		n.write("stdout F more")
	}
}

func TestGapIsCounted(t *testing.T) {
	n := newNode(t)
	n.write("stdout F read")
	n.poll(1)
	n.restart()
	for _, line := range []string{"compressed", "rotated"} {
		n.write("stdout F " + line)
		n.rotate()
	}
	n.poll(3)
	if n.want("read", "rotated"); n.follower.Gaps != 1 {
		t.Errorf("%d gaps", n.follower.Gaps)
	}
}

func FuzzLogFile(f *testing.F) {
	f.Add("2026-12-26T10:00:01Z stderr P a\n\x00\n2026-12-26T10:00:02Z stdout F")
	f.Fuzz(func(t *testing.T, text string) {
		n := newNode(t)
		n.write("stdout F first")
		n.raw(text + "\n")
		n.poll(3)
		n.write("stdout F last")
		if n.poll(3); n.got[0] != "first" || !strings.HasSuffix(n.got[len(n.got)-1], "last") {
			t.Errorf("got %q", n.got)
		}
	})
}
