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
	onBattery, low bool
	fault          string // the text of the most urgent of faults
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
	flags := strings.Fields(value)
	has := func(flag string) bool { return slices.Contains(flags, flag) }
	// OL DISCHRG is an outage on some models, and a calibration or a full battery on others.
	draining := has("OL") && has("DISCHRG") && !has("CAL") && !has("CHRG")
	var r reading
	switch {
	case draining: // whatever the cause, a low battery that still discharges is about to cut the power
		r.onBattery, r.low = has("LB"), has("LB")
	// LB stays while an empty battery charges, FSD until upsd restarts, and a calibration drains the battery on purpose.
	case has("OL"), has("CAL"):
	case has("OB"):
		r.onBattery, r.low = true, has("LB") || has("FSD")
	case !has("OFF") && !has("BYPASS"):
		return reading{}, fmt.Errorf("the status %.40q names neither mains nor battery", value)
	}
	// Some models pass through OFF or BYPASS while they calibrate.
	excused := map[string]bool{"DISCHRG": !draining, "OFF": has("CAL"), "BYPASS": has("CAL")}
	for _, f := range faults() {
		if has(f.flag) && !excused[f.flag] {
			r.fault = f.text
			break
		}
	}
	return r, nil
}
