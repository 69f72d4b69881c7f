package vm

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"sync"
)

const markReply = "lab-vm-reply"

// commandLoop runs the scripts of Exec. The serial line works whatever happens to the network. Output goes through a
// new file for each script, so that background processes neither delay a reply nor write into a later one.
const commandLoop = `exec </dev/ttyS0
stty -echo -icanon
echo 1 >/proc/sys/kernel/printk
echo ` + markReply + ` 0 0 :
while read -r id script; do
	echo "$script" | base64 -d >/run/vm-$id.sh
	sh /run/vm-$id.sh </dev/null >/run/vm-$id.out 2>&1
	code=$?
	echo "` + markReply + ` $id $code :$(base64 -w 0 /run/vm-$id.out)"
	rm /run/vm-$id.*
done
`

// Guest is a running machine that takes commands.
type Guest struct {
	input   *os.File
	replies replies
	cut     context.CancelFunc
	ended   chan struct{}
	err     error // why the machine ended

	mu   sync.Mutex
	last int // ID of the latest script
}

type reply struct {
	id, code int
	output   string // a colon, then base64
}

// replies receives whole lines from the console.
type replies chan reply

func (c replies) Write(line []byte) (int, error) {
	var r reply
	if _, err := fmt.Sscanf(string(line), markReply+" %d %d %s", &r.id, &r.code, &r.output); err == nil {
		select {
		case c <- r:
		default: // full of replies to calls that gave up
		}
	}
	return len(line), nil
}

// Start boots the machine and returns when the machine takes commands. Start sets m.Script and m.Output. The machine
// loses power when ctx ends.
func (h Host) Start(ctx context.Context, m Machine) (*Guest, error) {
	read, write, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	ctx, cut := context.WithCancel(ctx)
	g := &Guest{input: write, replies: make(replies, 64), cut: cut, ended: make(chan struct{})}
	m.Script, m.Output, m.input = commandLoop, g.replies, read
	go func() {
		_, err := h.Run(ctx, m)
		g.err = cmp.Or(err, ErrEnded)
		close(g.ended)
		_, _ = read.Close(), write.Close()
	}()
	if _, err := g.await(ctx, 0); err != nil {
		g.Kill()
		return nil, err
	}
	return g, nil
}

// Exec runs a shell script as root and returns its combined output. An exit code other than 0 is an error. Scripts run
// one at a time, and a script keeps running when ctx ends.
func (g *Guest) Exec(ctx context.Context, script string) (string, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last++
	if _, err := fmt.Fprintln(g.input, g.last, base64.StdEncoding.EncodeToString([]byte(script))); err != nil {
		return "", g.Wait()
	}
	return g.await(ctx, g.last)
}

func (g *Guest) await(ctx context.Context, id int) (string, error) {
	for {
		select {
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-g.ended:
			return "", g.err
		case r := <-g.replies:
			if r.id != id {
				continue
			}
			out, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.output, ":"))
			if err == nil && r.code != 0 {
				err = fmt.Errorf("exit code %d", r.code)
			}
			return string(out), err
		}
	}
}

// Wait returns when the machine has ended: with ErrEnded after a reboot, a reset or a shutdown.
func (g *Guest) Wait() error {
	<-g.ended
	return g.err
}

// Kill cuts the power, and returns when the machine's disk can be used again.
func (g *Guest) Kill() {
	g.cut()
	<-g.ended
}
