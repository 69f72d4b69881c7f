package notify_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestChatTextFitsDiscord(t *testing.T) {
	url, got := record(t)
	for name, problem := range map[string]string{
		"ordinary":       strings.Repeat("CrashLoopBackOff ", 15),
		"escaped markup": strings.Repeat("&<@", 1000),
		"emoji":          strings.Repeat("🔥", 3000),
	} {
		for _, event := range []string{alert.Firing, alert.Resolved} {
			m := message(problem)
			m.Event, m.View.Count, m.View.Problems = event, 12, slices.Repeat(m.View.Problems, 12)
			if err := webhook(t, api.WebhookFormatText, "url", url).PostWebhook(t.Context(), m, m.At); err != nil {
				t.Fatal(err)
			}
			var body struct{ Text string }
			if err := json.Unmarshal([]byte(got.body), &body); err != nil {
				t.Fatal(err)
			}
			end, listed := "\n"+hubURL+m.View.Path, strings.Count(body.Text, "\n- s")
			if event == alert.Firing {
				end = fmt.Sprintf("- and %d more\nSince 2027-01-09 03:00 UTC.\nWhat to do: Look.%s", 12-listed, end)
			}
			length := len(utf16.Encode([]rune(body.Text)))
			if length > 2000 || !strings.HasSuffix(body.Text, end) || (name == "ordinary" && event == alert.Firing && listed < 5) {
				t.Errorf("%s, %s: %d characters:\n%s", name, event, length, body.Text)
			}
		}
	}
}
