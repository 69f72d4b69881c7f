package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/atollhq/atoll/tests/lab"
)

const user = "bench"

// hub is atoll's hub, and the Git server of both subjects.
type hub struct {
	lab.Hub
	program  string
	password string // of user
}

func startHub(ctx context.Context, l *lab.Lab, program string) (*hub, error) {
	started, err := l.StartHub(ctx)
	if err != nil {
		return nil, err
	}
	h := &hub{Hub: started, program: program}
	h.password, err = h.client(ctx, program, "fleet", "user", "create", user, "--group", "system:masters")
	return h, err
}

func (h *hub) gitURL() string { return h.URL + "/git/fleet" }

// enrol makes a box a site of this hub, from its next start on.
func (h *hub) enrol(ctx context.Context, n *lab.Node) error {
	token, err := h.client(ctx, h.program, "fleet", "token", "create", "--site", "shop", "--servers", "0")
	if err != nil {
		return err
	}
	return n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.URL, "--hub-token", token) })
}

// client runs a program that talks to the hub.
func (h *hub) client(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "ATOLL_FLEET_KUBECONFIG=" + h.Kubeconfig(), "GIT_SSL_CAINFO=" + h.CAFile()}
	return output(cmd)
}

// output runs a command and returns what it prints.
func output(cmd *exec.Cmd) (string, error) {
	var problems strings.Builder
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd.Args[0], err, problems.String())
	}
	return strings.TrimSpace(string(out)), nil
}
