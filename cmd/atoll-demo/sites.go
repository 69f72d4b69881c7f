package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/sim"
)

// sites are the arguments for one group of simulated sites.
type sites struct{ hubURL, caFile, name, count string }

// run reads an enrolment token for all the sites from in, and simulates them until ctx ends.
func (s sites) run(ctx context.Context, in io.Reader, log *slog.Logger) error {
	token, tokenErr := io.ReadAll(in)
	roots, rootsErr := os.ReadFile(s.caFile)
	count, countErr := strconv.Atoi(s.count)
	if err := errors.Join(tokenErr, rootsErr, countErr); err != nil {
		return err
	}
	var nodes []wire.Node
	for i := range 3 {
		nodes = append(nodes, wire.Node{
			Name: fmt.Sprint("simulated-n", i+1), Ready: true, Role: "server", Since: time.Now().UTC(),
			CPU: 4000, Memory: 8 << 30,
		})
	}
	simulation, err := sim.New(sim.Config{
		Hub: s.hubURL, Roots: roots, Name: s.name, Sites: count, Nodes: nodes, Log: log,
		PerSecond: 20, Healthy: 3 * time.Second, Bad: "broken-on-purpose",
		Verdicts: true, ClosedFor: 20 * time.Second, // a real site waits as long before its first rollback
		Tokens: func(context.Context, int) (string, error) { return strings.TrimSpace(string(token)), nil },
		Event:  func(string, map[string]any) {},
	})
	if err != nil {
		return err
	}
	return simulation.Run(ctx)
}
