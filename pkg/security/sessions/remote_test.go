package sessions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/stream"
)

// opener starts a service and returns a function that opens sessions as the hub would. No test runs a reboot command.
func opener(t *testing.T, change func(*Config)) func(session.Request) (*stream.Conn, error) {
	allow, err := session.ParseAllowList([]string{"shell", "reboot"})
	checktest.NoError(t, err)
	cfg := Config{
		Node: "n1", Allow: allow, Reach: "admin", Audit: func(string, ...any) {},
		Stopping: func() bool { return false },
		Shell:    func() (string, string) { return "/bin/sh", t.TempDir() },
		Admit:    func(context.Context, session.Request) ([]string, func(), error) { return nil, func() {}, nil },
		Reboot:   func() ([]string, error) { return []string{"/bin/false"}, nil },
	}
	if change != nil {
		change(&cfg)
	}
	s := New(cfg)
	server := httptest.NewServer(http.HandlerFunc(s.FromHub))
	t.Cleanup(func() { _ = s.Run(t.Context(), func() {}); server.Close() })
	return func(r session.Request) (*stream.Conn, error) {
		r.Node, r.User, r.ID, r.Reason, r.For = "n1", "ann", "1", "test", cmp.Or(r.For, time.Minute)
		conn, err := stream.Dial(t.Context(), http.DefaultTransport, server.URL, r.Header())
		if err == nil {
			err = session.NewSender(conn).Send(session.Message{Type: session.Start})
		}
		return conn, err
	}
}

// result describes all that a session sends.
func result(conn *stream.Conn, err error) (text string) {
	for err == nil {
		var m session.Message
		if m, err = session.ReadMessage(conn); m.Type == session.Exit {
			return fmt.Sprintf("%s[exit %d]", text, m.Data[0])
		}
		text += string(m.Data)
	}
	return text + "[" + err.Error() + "]"
}

func TestSessions(t *testing.T) {
	t.Setenv("ATOLL_TOKEN", "secret")
	terminal := &session.Terminal{Size: session.Size{Columns: 100, Rows: 30}}
	for name, row := range map[string]struct {
		change  func(*Config)
		request session.Request
		want    string
	}{
		"no token in the environment": {nil, session.Request{Command: "echo x$ATOLL_TOKEN; exit 3"}, "x\n[exit 3]"},
		"a signal":                    {nil, session.Request{Command: "kill -9 $$"}, "[exit 137]"},
		"a job keeps the terminal":    {nil, session.Request{Command: "trap '' HUP; sleep 2 & stty size", Terminal: terminal}, "30 100\r\n[exit 0]"},
		"the node's own timer":        {nil, session.Request{Command: "sleep 9", For: 100 * time.Millisecond}, "[the session has expired]"},
		"an empty list":               {func(c *Config) { c.Allow = session.AllowList{} }, session.Request{}, "[shell is not on the allow list of node n1]"},
		"hub-reach caps shells":       {func(c *Config) { c.Reach = "operator" }, session.Request{}, "[a shell needs the role admin, and hub-reach on n1 is operator]"},
		"hub-reach caps reboots":      {func(c *Config) { c.Reach = "off" }, session.Request{Kind: session.Reboot}, "[a reboot needs the role operator, and hub-reach on n1 is off]"},
		"a dry run":                   {func(c *Config) { c.Reach = "operator" }, session.Request{Kind: session.Reboot, DryRun: true}, "[exit 0]"},
		"a reboot that fails":         {nil, session.Request{Kind: session.Reboot}, "node n1 is rebooting\n/bin/false failed: exit status 1: \n[exit 1]"},
	} {
		row.request.Kind = cmp.Or(row.request.Kind, session.Shell)
		if got := result(opener(t, row.change)(row.request)); got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

func TestRevocationEndsAProcessThatReadsNoInput(t *testing.T) {
	conn, err := opener(t, nil)(session.Request{Kind: session.Shell, Command: "echo $$; exec sleep 60"})
	checktest.NoError(t, err)
	m, err := session.ReadMessage(conn)
	checktest.NoError(t, err)
	_ = conn.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	if err := session.NewSender(conn).Copy(session.Stdin, bytes.NewReader(make([]byte, 4<<20))); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the input has not stalled: %v", err)
	}
	conn.Abort(session.ErrRevoked)
	for until := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat("/proc/" + strings.TrimSpace(string(m.Data))); err != nil {
			return
		} else if time.Now().After(until) {
			t.Fatal("the process still runs")
		}
	}
}

// The command stands for a restart of atoll, which prints between the stop and the start.
func TestAShellOutlivesAtoll(t *testing.T) {
	for _, terminal := range []*session.Terminal{nil, {}} {
		dir, closed := t.TempDir(), make(chan struct{})
		conn, err := opener(t, func(c *Config) {
			c.Stopping = func() bool { return true }
			c.Shell = func() (string, string) { return "/bin/sh", dir }
			c.Audit = func(event string, _ ...any) {
				if event == "session.close" {
					close(closed)
				}
			}
		})(session.Request{
			Kind: session.Shell, Terminal: terminal,
			Command: "echo stopping; until [ -e stopped ]; do sleep 0.05; done; echo starting && echo starting >&2 && touch started",
		})
		if err == nil {
			_, err = session.ReadMessage(conn)
		}
		checktest.NoError(t, err)
		conn.Abort(stream.ErrBroken)
		<-closed
		checktest.NoError(t, os.WriteFile(dir+"/stopped", nil, 0o600))
		for until := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			if _, err := os.Stat(dir + "/started"); err == nil {
				break
			} else if time.Now().After(until) {
				t.Fatalf("the command was killed; terminal: %v", terminal)
			}
		}
	}
}
