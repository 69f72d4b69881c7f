package cli

import (
	"strings"
	"testing"
	"time"
)

func TestHoldChecksItsArguments(t *testing.T) {
	for args, want := range map[string]string{
		"hold":                      "needs a reason",
		"hold stocktaking":          "give the reason with --reason",
		"hold --reason x --for 0":   "cannot last 0s",
		"hold --reason x --for -1h": "cannot last -1h",
		"hold --reason x --for 2w":  "90m, 4h or 2d",
		"hold --reason " + strings.Repeat("x", maxHoldReason+1): "too long",
		"resume r-000001": "atoll fleet rollout",
	} {
		var out strings.Builder
		code := Main(t.Context(), Streams{Out: &out, Err: &out}, strings.Fields("atoll "+args))
		if code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d:\n%s", args, code, &out)
		}
	}
	for text, want := range map[string]time.Duration{"2d": 48 * time.Hour, "90m": 90 * time.Minute, "1.5d": 0, "-1d": 0} {
		if got, err := holdDuration(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("--for %s: %s, %v", text, got, err)
		}
	}
	now := time.Now()
	if hold, err := newHold("stock\ntaking", time.Hour, true, now); err != nil || hold.Reason != "stock taking" || !hold.Active(now) || hold.Active(now.Add(time.Hour)) {
		t.Errorf("%+v, %v", hold, err)
	}
}
