package profile_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/security/profile"
)

type site struct{ current, stored settings.Profile }

func document(p settings.Profile) settings.Document {
	return settings.Document{Accepted: settings.Resolved{Spec: settings.Spec{Profile: p}}}
}

func (s *site) Current() settings.Document         { return document(s.current) }
func (s *site) Stored() (settings.Document, error) { return document(s.stored), nil }
func (s *site) OnChange(func())                    {}

func TestRestarts(t *testing.T) {
	const on = settings.ProfileHardened
	for name, row := range map[string]struct {
		own               string
		before, after     site
		refusals          int
		restarts, ciphers bool
		problem           string
	}{
		"the default is stated": {after: site{"default", "default"}, problem: "[]"},
		"after the restart":     {before: site{on, on}, after: site{on, on}, ciphers: true, problem: "[]"},
		"switched on":           {after: site{on, on}, refusals: 3, restarts: true, ciphers: true},
		"switched off":          {before: site{on, on}, restarts: true},
		"the node's own stays":  {own: "hardened", before: site{on, on}, ciphers: true, problem: "[]"},
		"a full disk":           {after: site{current: on}, ciphers: true, problem: "not saved"},
		"a server is down":      {before: site{on, on}, refusals: 1e6, problem: "n2 does not answer"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := row.before
			f := profile.New(row.own, &s)
			s = row.after
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			restarts := f.AwaitRestart(ctx, func(context.Context) error {
				row.refusals--
				if row.refusals >= 0 {
					return errors.New("n2 does not answer")
				}
				return nil
			})
			ciphers, problems := f.IngressCipherSuites() != nil, fmt.Sprint(f.Problems())
			if restarts != row.restarts || ciphers != row.ciphers || !strings.Contains(problems, row.problem) {
				t.Errorf("%s: restarts %v, ciphers %v, problems %s", name, restarts, ciphers, problems)
			}
		})
	}
}
