package fleet_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestUsersTextStaysText(t *testing.T) {
	tier.Full(t, time.Minute)
	const text = "mark\x1b[2J\u009b31m\rover\u202e"
	actsOnTerminal := func(r rune) bool { return r != '\n' && unicode.In(r, unicode.Cc, unicode.Bidi_Control) }
	payloads := make(chan string, 100)
	chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the test fails without it
		payloads <- string(body)
	}))
	defer chat.Close()
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	simulate(h, "sim", 2)
	h.kubectl("create", "-f", write(t, fmt.Sprintf(`{apiVersion: fleet.atoll.dev/v1alpha1, kind: Receiver, metadata: {name: chat}, spec: {webhook: {url: %q}}}`, chat.URL)))
	w.env = append(w.env, "GIT_AUTHOR_NAME="+text+"ann")
	w.commit(text, first())
	release := w.push()
	eventually(t, time.Minute, "a hold", func() error {
		_, err := h.ask("fleet", "rollout", "hold", release, "--reason", text+"\nforged\trow")
		return err
	})
	h.atoll("fleet", "user", "create", "bob", "--note", text+"\nforged\trow")
	for _, command := range []string{
		"release list", "release show " + release, "release list -o json", "rollout list", "rollout show " + release, "rollout list -o json",
		"user list", "status", "why sim-00001",
	} {
		out := h.atoll(append([]string{"fleet"}, strings.Fields(command)...)...)
		if strings.ContainsFunc(out, actsOnTerminal) || strings.Contains(out, "\nforged") {
			t.Errorf("%s prints %q", command, out)
		}
		if strings.HasPrefix(command, "release") && !strings.Contains(out, `mark\u001b[2J\u009b31m`) {
			t.Errorf("%s does not spell the text out: %q", command, out)
		}
	}

	screen := newPerson(h, h.url(), "vera", "viewer", "").onTerminal(t, 24, 200, "fleet", "release", "list")
	screen.shows(`mark\u001b[2J\u009b31m\u000dover\u202e`, "")

	eve := &person{h: h, name: "eve", home: t.TempDir()}
	token := write(t, h.atoll("fleet", "user", "create", "eve\u009b31m", "--group", "system:masters"))
	eve.atoll("fleet", "login", h.url(), "--token-file", token, "--ca-file", h.caFile())
	eventually(t, time.Minute, "a test alert", func() error {
		_, _, err := eve.try("", "fleet", "receiver", "test", "chat")
		return err
	})
	for payload := ""; !strings.Contains(payload, `eve\\u009b31m`); {
		select {
		case payload = <-payloads:
			if strings.ContainsFunc(payload, actsOnTerminal) {
				t.Errorf("a receiver gets %q", payload)
			}
		default:
			t.Fatal("no payload spells out the sender's name")
		}
	}
}
