package git

import (
	"fmt"
	"maps"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"

	"github.com/atollhq/atoll/internal/remedy"
)

// checkNesting refuses to create a branch such as fix/till beside fix, or the reverse. The hub could store both, but
// git keeps refs as files, so every clone would fail. Pairs that an older hub accepted can still be moved and deleted.
func checkNesting(refs map[string]plumbing.Hash, updates []Update) error {
	after := maps.Clone(refs)
	if after == nil {
		after = map[string]plumbing.Hash{}
	}
	created := map[string]bool{}
	for _, u := range updates {
		if u.New == "" {
			delete(after, u.Ref)
		} else {
			after[u.Ref], created[u.Ref] = plumbing.NewHash(u.New), u.Old == ""
		}
	}
	for ref := range after {
		for end := strings.LastIndexByte(ref, '/'); end > 0; end = strings.LastIndexByte(ref[:end], '/') {
			parent := ref[:end]
			if _, exists := after[parent]; !exists || (!created[ref] && !created[parent]) {
				continue
			}
			refused, other := ref, parent
			if !created[ref] {
				refused, other = parent, ref
			}
			return remedy.Wrap(&refError{refused, fmt.Errorf("cannot exist beside %s", other)}, "choose another name, or delete %s first", other)
		}
	}
	return nil
}
