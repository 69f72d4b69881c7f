package verdict

import (
	"context"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/settings"
)

// Failures returns why the site has rolled back apps that it is still meant to run.
type Failures = func(context.Context) []string

// UseFailures adds the fleet agent's rollbacks to the verdict.
func (s *Service) UseFailures(read Failures) { s.failures.Store(&read) }

// refusedVirtualIP returns the last refusal of an address while the owner still asks for that address. The fleet agent
// rolls refused settings back within seconds, and only the reason for its rollback quotes the refusal then.
func (s *Service) refusedVirtualIP(ctx context.Context, d settings.Document) settings.Refusal {
	last := d.RefusedVirtualIP
	quotes := func(text string) bool { return strings.Contains(text, last.Text) }
	if last.Text == "" || slices.ContainsFunc(d.Refused, func(r settings.Refusal) bool { return quotes(r.Text) }) {
		return last
	}
	if read := s.failures.Load(); read != nil && slices.ContainsFunc((*read)(ctx), quotes) {
		last.Remedy += "; then release the settings again"
		return last
	}
	return settings.Refusal{}
}
