package ups

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
)

const (
	askWithin      = 3 * time.Second
	maxAnswerBytes = 1024
)

// reading is the meaning of NUT's variable ups.status.
type reading struct {
	onBattery, low, worn bool
	// draining is OL DISCHRG, which is an outage on some models and a calibration or a full battery on others.
	draining bool
}

// ask reads the status from upsd, which needs no login for that.
func ask(ctx context.Context, ups settings.UPS) (reading, error) {
	deadline := time.Now().Add(askWithin)
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", ups.Address())
	if err != nil {
		return reading{}, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(deadline); err != nil {
		return reading{}, err
	}
	if _, err := fmt.Fprintf(conn, "GET VAR %s ups.status\n", ups.Name); err != nil {
		return reading{}, err
	}
	line, err := bufio.NewReader(io.LimitReader(conn, maxAnswerBytes)).ReadString('\n')
	if err != nil {
		return reading{}, fmt.Errorf("read the answer: %w", err)
	}
	return parse(line)
}

func parse(line string) (reading, error) {
	line = strings.TrimSpace(line)
	switch line {
	case "ERR UNKNOWN-UPS":
		return reading{}, errors.New("upsd knows no UPS of that name")
	case "ERR DATA-STALE", "ERR DRIVER-NOT-CONNECTED":
		return reading{}, errors.New("upsd has lost contact with the UPS or its driver")
	}
	_, value, found := strings.Cut(line, ` ups.status "`)
	value, closed := strings.CutSuffix(value, `"`)
	if !strings.HasPrefix(line, "VAR ") || !found || !closed {
		return reading{}, fmt.Errorf("the answer is %.40q", line)
	}
	has := func(flag string) bool { return slices.Contains(strings.Fields(value), flag) }
	switch {
	case has("OL") && has("DISCHRG") && !has("CAL") && !has("CHRG"):
		// Whatever the cause, a low battery that still discharges is about to cut the power.
		return reading{onBattery: has("LB"), low: has("LB"), draining: true, worn: has("RB")}, nil
	// LB stays while an empty battery charges, FSD until upsd restarts, and a calibration drains the battery on purpose.
	case has("OL"), has("CAL"):
		return reading{worn: has("RB")}, nil
	case has("OB"):
		return reading{onBattery: true, low: has("LB") || has("FSD"), worn: has("RB")}, nil
	}
	return reading{}, fmt.Errorf("the status %.40q names neither mains nor battery", value)
}
