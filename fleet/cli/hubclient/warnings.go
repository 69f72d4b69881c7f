package hubclient

import (
	"context"
	"io"

	"k8s.io/client-go/rest"
)

type warningsKey struct{}

// WithWarnings returns a context whose calls print the warnings of the hub's API to w, as kubectl does.
func WithWarnings(ctx context.Context, w io.Writer) context.Context {
	return context.WithValue(ctx, warningsKey{}, rest.NewWarningWriter(w, rest.WarningWriterOptions{}))
}

// contextWarnings passes warnings to the writer of WithWarnings, or else logs them as client-go does by default.
type contextWarnings struct{}

// HandleWarningHeaderWithContext implements rest.WarningHandlerWithContext.
func (contextWarnings) HandleWarningHeaderWithContext(ctx context.Context, code int, agent, text string) {
	handler, ok := ctx.Value(warningsKey{}).(rest.WarningHandler)
	if !ok {
		handler = rest.WarningLogger{}
	}
	handler.HandleWarningHeader(code, agent, text)
}
