package formation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"time"
)

// GET /v1/program?sum=SHA-256 is a program that a server has, for nodes of the site that are to run it, too. They know its sum from elsewhere.

// handleProgram answers with the bytes themselves.
func (s *Supervisor) handleProgram(w http.ResponseWriter, r *http.Request) {
	node, _, err := s.member(r, false)
	if err == nil && s.Program == nil {
		err = fmt.Errorf("%w: this server offers no binary", ErrBadRequest)
	}
	if err != nil {
		s.logFailure(r, err)
		writeProblem(w, err)
		return
	}
	program, err := s.Program(r.URL.Query().Get("sum"))
	if errors.Is(err, fs.ErrNotExist) { // nothing to write down: the node asks every server, and again
		err = fmt.Errorf("%w: this server does not have that binary", ErrBadRequest)
	} else if err != nil {
		s.logFailure(r, err)
	}
	if err != nil {
		writeProblem(w, err)
		return
	}
	defer program.Close()
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(transferWithin)); err != nil {
		writeProblem(w, err)
		return
	}
	s.log.Info("a node fetches a binary", "node", node)
	_, _ = io.Copy(w, program) // whoever reads it finds out what is missing
}

// FetchProgram gives take the program of that SHA-256 from the first server that has it. What take says of a program that came whole is the same for all
// servers, so no other one is asked then.
func (a *Agent) FetchProgram(ctx context.Context, sum string, take func(ctx context.Context, from io.Reader) error) error {
	var failures []error
	for _, server := range a.Servers() {
		var refused error
		err := fetchProgram(ctx, server, a.DataDir, sum, func() time.Time { return a.Clock.Read().Effective }, func(ctx context.Context, from io.Reader) error {
			body := &noticing{from: from}
			err := take(ctx, body)
			if body.err == nil {
				refused = err
			}
			return err
		})
		if err == nil || refused != nil {
			return err
		}
		failures = append(failures, fmt.Errorf("%s: %w", server, err))
	}
	if len(failures) == 0 {
		return errors.New("no server of the site is known")
	}
	return errors.Join(failures...)
}

// noticing remembers why reading ended too early.
type noticing struct {
	from io.Reader
	err  error
}

// Read implements io.Reader.
func (n *noticing) Read(p []byte) (int, error) {
	count, err := n.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		n.err = err
	}
	return count, err
}

func fetchProgram(ctx context.Context, server, dataDir, sum string, now func() time.Time, take func(ctx context.Context, from io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, transferWithin)
	defer cancel()
	c, err := memberClient(server, dataDir, now)
	if err != nil {
		return err
	}
	defer c.close()
	c.http.Timeout = 0 // ctx has a longer one
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base.String()+"/v1/program?sum="+url.QueryEscape(sum), nil)
	if err != nil {
		return err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return c.explain(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return readProblem(response)
	}
	return take(ctx, response.Body)
}
