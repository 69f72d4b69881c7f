package hubclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/contract/survivor"
)

// maxReportBytes is several times the list of backups of a site with the most volumes.
const maxReportBytes = 32 << 20

// ErrSessionBroken means that a session ended before its result. The step may have been taken.
var ErrSessionBroken = errors.New("the session with the site has ended")

// RecoveryStep runs a session of the kind session.Recover. It passes each report to seen, and returns the last one.
func (c *Client) RecoveryStep(ctx context.Context, site string, r session.Request, seen func(survivor.Report)) (survivor.Report, error) {
	return reports(ctx, c, site, r, seen)
}

// reports runs a session whose output is lines of JSON.
func reports[T any](ctx context.Context, c *Client, site string, r session.Request, seen func(T)) (last T, err error) {
	conn, err := c.OpenSession(ctx, site, r)
	if err != nil {
		return last, err
	}
	defer conn.Abort(nil)
	defer context.AfterFunc(ctx, func() { conn.Abort(errors.New("interrupted")) })()
	var pending []byte
	for {
		m, err := session.ReadMessage(conn)
		switch {
		case err != nil:
			return last, fmt.Errorf("%w: %w", ErrSessionBroken, err)
		case m.Type == session.Exit && m.Data[0] == 0:
			return last, nil
		case m.Type == session.Exit:
			var problem survivor.Problem
			if err := json.Unmarshal(pending, &problem); err != nil {
				return last, fmt.Errorf("read the site's refusal: %w", err)
			}
			return last, problem.Err()
		}
		if pending = append(pending, m.Data...); len(pending) > maxReportBytes {
			return last, fmt.Errorf("the site's report has more than %d bytes", maxReportBytes)
		}
		if m.Type == session.Stdout && bytes.HasSuffix(pending, []byte("\n")) {
			var report T
			if err := json.Unmarshal(pending, &report); err != nil {
				return last, fmt.Errorf("read the site's report: %w", err)
			}
			last, pending = report, nil
			seen(report)
		}
	}
}
