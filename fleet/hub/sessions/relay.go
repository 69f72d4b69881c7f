package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/stream"
)

var errUserLeft = errors.New("the user has disconnected")

// relay carries a session until it ends, and returns how it ended and further facts for the audit log. rec may be nil.
func relay(ctx context.Context, client, node *stream.Conn, r session.Request, rec *recorder) (outcome string, facts []any) {
	client.KeepAlive(session.PingEvery, session.PingTimeout)
	node.KeepAlive(session.PingEvery, session.PingTimeout)
	abort := func(cause error) {
		node.Abort(cause)
		client.Abort(cause)
	}
	defer context.AfterFunc(ctx, func() { abort(context.Cause(ctx)) })()
	if r.Kind == session.Tunnel {
		sent, received, err := stream.Join(client, node)
		outcome = "closed"
		if err != nil {
			outcome = err.Error()
		}
		return outcome, []any{"bytesToSite", sent, "bytesFromSite", received}
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { // also while the node takes no input
		<-client.Done()
		node.Abort(errUserLeft)
	})
	wg.Go(func() { rec.flushUntil(ctx, client.Done(), abort) })
	wg.Go(func() {
		// When the node's stream has ended, the loop below still has its last output to deliver.
		if err := forwardInput(ctx, client, node, rec); !ended(node) && !ended(client) {
			abort(err)
		}
	})
	code, err := forwardOutput(ctx, node, client, rec)
	if err != nil {
		abort(err)
		return cmp.Or(node.Err(), err).Error(), nil
	}
	abort(nil)
	if r.Kind == session.Restore && code != 0 { // the site's history must not leave the order standing as if it had worked
		facts = append(r.OrderFacts(), "failed", true)
	}
	return fmt.Sprintf("exit code %d", code), facts
}

func ended(c *stream.Conn) bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

func forwardInput(ctx context.Context, client io.Reader, node io.Writer, rec *recorder) error {
	to := session.NewSender(node)
	err := to.Send(session.Message{Type: session.Start})
	for err == nil {
		_, err = forward(ctx, client, to, rec, session.Stdin, session.StdinEOF, session.Resize)
	}
	return err
}

func forwardOutput(ctx context.Context, node io.Reader, client io.Writer, rec *recorder) (code byte, err error) {
	for to := session.NewSender(client); ; {
		m, err := forward(ctx, node, to, rec, session.Stdout, session.Stderr, session.Exit)
		if err != nil {
			return 0, err
		}
		if m.Type == session.Exit {
			return m.Data[0], nil
		}
	}
}

// forward passes on one message. Each side may send only its own types, so that neither can forge the other's part of the
// recording.
func forward(ctx context.Context, from io.Reader, to *session.Sender, rec *recorder, allowed ...session.Type) (session.Message, error) {
	m, err := session.ReadMessage(from)
	if err != nil {
		return m, err
	}
	if !slices.Contains(allowed, m.Type) {
		return m, fmt.Errorf("unexpected message of type %q", m.Type)
	}
	if err := rec.add(ctx, m); err != nil {
		return m, err
	}
	return m, to.Send(m)
}
