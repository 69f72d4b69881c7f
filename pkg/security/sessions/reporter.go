package sessions

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/contract/survivor"
)

// reporter answers a session with lines of JSON.
type reporter struct{ out *session.Sender }

func (r reporter) report(v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return r.out.Copy(session.Stdout, bytes.NewReader(append(data, '\n')))
}

// fail sends a survivor.Problem as Stderr, and the exit code 1.
func (r reporter) fail(cause error) error {
	data, err := json.Marshal(survivor.ProblemOf(cause))
	return errors.Join(err, r.out.Copy(session.Stderr, bytes.NewReader(data)), r.exit(1))
}

func (r reporter) exit(code byte) error {
	return r.out.Send(session.Message{Type: session.Exit, Data: []byte{code}})
}
