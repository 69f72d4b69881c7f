package apart

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// mostAnswer is how large an answer may be: the caller has it in its own memory, several times.
const mostAnswer = 48 << 20

// Serve is the child: it does work until in ends. It takes the limits for its whole process.
func Serve(in io.Reader, out io.Writer, do func(work json.RawMessage, files fs.FS) (answer any, err error)) error {
	if err := bound(); err != nil {
		return err
	}
	of, to := json.NewDecoder(in), json.NewEncoder(out)
	for {
		var m message
		if err := of.Decode(&m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read what to do: %w", err)
		}
		files := &remote{known: map[string]*file{}, ask: func(name string) (*file, error) {
			if err := to.Encode(message{Ask: name}); err != nil {
				return nil, err
			}
			var m message
			err := of.Decode(&m)
			return m.File, err
		}}
		if err := to.Encode(result(do, m.Call, files)); err != nil {
			return fmt.Errorf("answer: %w", err)
		}
	}
}

func result(do func(json.RawMessage, fs.FS) (any, error), work json.RawMessage, files fs.FS) (m message) {
	defer func() {
		if p := recover(); p != nil {
			m = message{Failed: &failure{Text: fmt.Sprint(p)}}
		}
	}()
	answer, err := do(work, files)
	if err == nil {
		m.Answer, err = json.Marshal(answer)
	}
	if err == nil && len(m.Answer) > mostAnswer {
		err = fmt.Errorf("it gives more than %d MiB", mostAnswer>>20)
	}
	if err != nil {
		return message{Failed: &failure{Text: err.Error(), Missing: errors.Is(err, fs.ErrNotExist)}}
	}
	return m
}
