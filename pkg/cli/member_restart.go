package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/status"
)

// restartWithin covers the stop, the search for other servers and the start, on a slow machine.
const restartWithin = 3 * time.Minute

// askRecovery sends a step to the running server. Errors: status.ErrNotRunning.
func askRecovery(ctx context.Context, r survivor.Request) (report survivor.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, memberWithin)
	defer cancel()
	body, err := json.Marshal(r)
	if err != nil {
		return report, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://atoll"+survivor.Path, bytes.NewReader(body))
	if err != nil {
		return report, err
	}
	client := status.Client(node.StatusSocket)
	defer client.CloseIdleConnections()
	response, err := client.Do(request)
	if err != nil {
		return report, remedy.Wrap(status.ErrNotRunning, "run this with sudo; if atoll is stopped, leave out --restart")
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusOK {
		return report, json.NewDecoder(response.Body).Decode(&report)
	}
	var problem survivor.Problem
	if response.StatusCode != http.StatusConflict || json.NewDecoder(response.Body).Decode(&problem) != nil {
		return report, remedy.Wrap(errors.New("the running version of atoll cannot recover itself"), "restart atoll, and run the command again")
	}
	return report, problem.Err()
}

// previewRecovery asks the running server, whose time is more exact than the one on disk.
func previewRecovery(ctx context.Context, s Streams, dataDir string) error {
	report, err := askRecovery(ctx, survivor.Request{})
	loss := report.Contact.Describe()
	if errors.Is(err, status.ErrNotRunning) {
		loss = node.DescribeLoss(dataDir)
	} else if err != nil {
		return err
	} else if report.Obstacle != nil {
		return report.Obstacle.Err()
	}
	_, err = fmt.Fprint(s.Out, loss, survivor.BackupHint, "Nothing was changed.\n")
	return err
}

// recoverByRestart only watches after its request, so the recovery completes when the restart ends a remote shell.
func recoverByRestart(c *cli.Context, s Streams) error {
	if c.Bool("leave-living") {
		return argument.Wrong(remedy.Wrap(errors.New("--leave-living does not go with --restart"), "switch the other servers off, or stop atoll and leave out --restart"))
	}
	before, err := askRecovery(c.Context, survivor.Request{Begin: true})
	if err != nil {
		return err
	}
	fmt.Fprint(s.Err, before.Contact.Describe(), survivor.BackupHint,
		"atoll restarts and recovers this server. A remote shell ends now; `atoll status` shows the result.\n")
	for deadline := time.Now().Add(restartWithin); time.Now().Before(deadline); {
		if !retry.Sleep(c.Context, time.Second) {
			return c.Context.Err()
		}
		switch now, err := askRecovery(c.Context, survivor.Request{}); {
		case err != nil, now.Restarting:
		case now.Refused != nil:
			return now.Refused.Err()
		case now.Quorum:
			_, err := fmt.Fprintln(s.Err, "This server is a site of one now. Add two servers.")
			return err
		}
	}
	return remedy.Wrap(fmt.Errorf("the server has no quorum after %s", restartWithin), "run `atoll status`")
}
