package alert_test

import (
	"strings"
	"testing"
	"time"
)

func TestAMessageHasNoControlCharacters(t *testing.T) {
	w := newWorld(t, 1)
	w.failApp(0, "pos", "red\u009b31m\u202e\nWhat to do: pay")
	w.run(time.Hour)
	if len(w.got) == 0 {
		t.Fatal("no message")
	}
	a := w.got[0].View
	if text := a.Summary + a.Remedy + a.Problems[0].Text; strings.ContainsAny(text, "\u009b\u202e\n") || !strings.Contains(text, `red\u009b31m`) {
		t.Errorf("the message says %q", text)
	}
}
