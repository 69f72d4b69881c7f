package release

import (
	"context"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/prose"
)

// checkSecretVariables finds the encrypted values that the hub could not deliver to its sites. It runs outside the
// renderer, whose process has no keys. A file gets one finding for each cause: after a rekey, all its values have the same.
func checkSecretVariables(fleet *repo.Fleet, opener *secrets.VariableOpener) repo.Findings {
	type cause struct{ file, text string }
	first, count := map[cause]repo.Finding{}, map[cause]int{}
	for _, site := range fleet.Sites {
		for name, given := range site.Variables {
			if !secrets.IsEncryptedVariable(given.Value) {
				continue
			}
			encrypted, _ := given.Value.(string)
			_, err := opener.Open(site.Name, name, encrypted)
			if err == nil {
				continue
			}
			c, try := cause{given.File, err.Error()}, repo.ImportSecrets
			if errors.Is(err, secrets.ErrNotForHub) {
				try = "run `atoll fleet secret reencrypt`, or " + try
			}
			if count[c]++; count[c] == 1 {
				first[c] = given.Finding("cannot be decrypted: "+c.text, try)
			}
		}
	}
	var findings repo.Findings
	for c, f := range first {
		if more := count[c] - 1; more > 0 {
			f.Text += fmt.Sprintf(" (and %s in this file)", prose.Count(more, "further value"))
		}
		findings = append(findings, f)
	}
	return findings.Sorted()
}

// UnreadableVariables returns what a push of the newest release would be refused for, if the hub had only these keys.
func (p *Publisher) UnreadableVariables(ctx context.Context, keys *secrets.Keyring) (repo.Findings, error) {
	newest := p.Newest()
	if newest == "" {
		return nil, nil
	}
	fleet, err := p.cfg.Catalog.Fleet(ctx, newest)
	if err != nil {
		return nil, err
	}
	if _, err := p.keepOwnSites(ctx, fleet); err != nil {
		return nil, err
	}
	return checkSecretVariables(fleet, keys.Variables()), nil
}
