package notify

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// textBytes is the limit of Discord, the strictest common chat. Bytes are safe however a chat counts characters.
	textBytes        = 2000
	textProblems     = 10
	textProblemBytes = 200
)

// webhookBody has the three fields that Standard Webhooks recommends, and the one that chats display.
type webhookBody struct {
	Type      string          `json:"type,omitempty"`
	Timestamp time.Time       `json:"timestamp,omitzero"`
	Text      string          `json:"text"`
	Hub       string          `json:"hub,omitempty"`
	Data      *alertapi.Alert `json:"data,omitempty"`
}

// PostWebhook sends one message. now is the time of this attempt, which the signature covers.
func (d *Destination) PostWebhook(ctx context.Context, m alert.Message, now time.Time) error {
	content := webhookBody{Text: chatText(m, d.hubURL+m.View.Path)}
	if !d.textOnly {
		content.Type, content.Timestamp, content.Hub, content.Data = "alert."+m.Event, m.At, d.hubURL, &m.View.Alert
	}
	body, err := json.Marshal(content)
	if err != nil {
		return fmt.Errorf("encode the message: %w", err)
	}
	timestamp := strconv.FormatInt(now.Unix(), 10)
	header := http.Header{}
	header.Set("Webhook-Id", m.ID)
	header.Set("Webhook-Timestamp", timestamp)
	header.Set("Webhook-Signature", sign(d.signingKeys, m.ID, timestamp, body))
	return d.post(ctx, d.url, body, header)
}

// sign returns the symmetric signatures of Standard Webhooks 1.0.0, one for each key.
func sign(keys [][]byte, id, timestamp string, body []byte) string {
	var signatures []string
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write(append([]byte(id+"."+timestamp+"."), body...))
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	return strings.Join(signatures, " ")
}

// chatText fits a message into textBytes, which escaping counts towards. It lists fewer problems first, and then
// shortens the summary and the remedy. The link, which leads to all of them, stays whole.
func chatText(m alert.Message, link string) string {
	for problems, partBytes := textProblems, textBytes; ; {
		out := chatSafe(text(m, problems)) + "\n" + link
		switch {
		case len(out) <= textBytes || partBytes == 0:
			return out
		case problems > 0:
			problems--
		default:
			partBytes = partBytes * 3 / 4
			m.View.Summary, m.View.Remedy = shorten(m.View.Summary, partBytes), shorten(m.View.Remedy, partBytes)
		}
	}
}

func shorten(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	return prose.Truncate(text, maxBytes) + "…"
}

// text is the message for a person: what, where, since when, and what to do.
func text(m alert.Message, problems int) string {
	const layout = "2006-01-02 15:04 UTC"
	a := &m.View.Alert
	since := a.Since.UTC().Format(layout)
	if m.Event == alert.Resolved {
		return fmt.Sprintf("[RESOLVED] %s\nFrom %s to %s.", a.Summary, since, m.At.UTC().Format(layout))
	}
	tag := strings.ToUpper(a.Severity)
	if m.Event == alert.Updated {
		tag += ", update"
	}
	lines := []string{"[" + tag + "] " + a.Summary}
	if a.Count > 1 {
		lines = append(lines, problemLines(a, problems))
	}
	return strings.Join(append(lines, "Since "+since+".", "What to do: "+a.Remedy), "\n")
}

func problemLines(a *alertapi.Alert, limit int) string {
	var lines []string
	for _, p := range a.Problems[:min(len(a.Problems), limit)] {
		lines = append(lines, "- "+prose.Truncate(p.String(), textProblemBytes))
	}
	if more := a.Count - len(lines); more > 0 {
		lines = append(lines, fmt.Sprintf("- and %d more", more))
	}
	return strings.Join(lines, "\n")
}

var mention = regexp.MustCompile(`(^|[^\pL\pN])@`)

// chatSafe keeps what a site reported from becoming a mention or a disguised link. Slack's markup needs angle brackets,
// and a zero-width space breaks that of Markdown chats.
func chatSafe(text string) string {
	text = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "](", "]\u200b(").Replace(text)
	return mention.ReplaceAllString(text, "$1@\u200b")
}
