package gateway

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
)

// The hub encrypts the sites' secret variables itself, because only it can tell that a value has not changed. A
// fingerprint in the repository would let everybody who can clone test guesses. This route tests one guess for each
// request, on the record, and only for users who could push a pod that prints the value.

func (g *Gateway) mayPush(r *http.Request, who user.Info) error {
	err := g.cfg.Gate.May(r.Context(), who, "update", "sources/git", objects.DefaultSource)
	if errors.Is(err, auth.ErrForbidden) {
		return route.Fail(http.StatusForbidden, err)
	}
	return err
}

func (g *Gateway) serveSecretVariables(r *http.Request, who user.Info) (*hubapi.EncryptedVariables, error) {
	var request hubapi.SecretVariables
	if httpjson.Read(r, &request) != nil { // the error could quote a value
		return nil, route.Fail(http.StatusBadRequest, errors.New("the request is not valid JSON, or is larger than 1 MiB"))
	}
	var regions map[string]string
	if g.cfg.RegionKeys != nil {
		var err error
		if regions, err = g.cfg.RegionKeys(r.Context(), ""); err != nil {
			return nil, err
		}
	}
	out, changed, err := g.encryptVariables(request, regions)
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	g.cfg.Audit("secret.encrypt", who.GetName(), "values", len(out.Items), "changed", changed)
	return out, nil
}

// encryptVariables takes the public keys of the regions by name.
func (g *Gateway) encryptVariables(request hubapi.SecretVariables, regions map[string]string) (out *hubapi.EncryptedVariables, changed int, err error) {
	if err := checkSecretVariables(request.Items); err != nil {
		return nil, 0, err
	}
	out = &hubapi.EncryptedVariables{Items: make([]hubapi.EncryptedVariable, len(request.Items))}
	encrypters := map[string]*secrets.VariableEncrypter{}
	opener := g.cfg.SecretKeys.Variables() // the caller's keys stay out of the vault's cache
	for i, item := range request.Items {
		recipients, err := g.recipientsOf(item, regions)
		if err != nil {
			return nil, 0, err
		}
		if item.Value != "" { // otherwise a caller could have any value encrypted to a key of their own
			recipients = append(recipients, request.Recipients...)
		}
		slices.Sort(recipients)
		recipients = slices.Compact(recipients)
		set := strings.Join(recipients, ",")
		if encrypters[set] == nil {
			if encrypters[set], err = secrets.NewVariableEncrypter(recipients); err != nil {
				return nil, 0, err
			}
		}
		out.Items[i] = encryptVariable(item, opener, encrypters[set])
		if out.Items[i].Problem == "" && out.Items[i].Encrypted != item.Encrypted {
			changed++
		}
	}
	return out, changed, nil
}

func encryptVariable(item hubapi.SecretVariable, opener *secrets.VariableOpener, to *secrets.VariableEncrypter) hubapi.EncryptedVariable {
	old, err := opener.Open(item.Site, item.Name, item.Encrypted)
	if item.Value == "" {
		if err != nil {
			return hubapi.EncryptedVariable{Problem: err.Error()}
		}
		item.Value = old
	}
	if err == nil && subtle.ConstantTimeCompare([]byte(old), []byte(item.Value)) == 1 && to.Covers(item.Encrypted) {
		return hubapi.EncryptedVariable{Encrypted: item.Encrypted}
	}
	return hubapi.EncryptedVariable{Encrypted: to.Encrypt(item.Site, item.Name, item.Value)}
}

func checkSecretVariables(items []hubapi.SecretVariable) error {
	seen := map[[2]string]bool{}
	for i, item := range items {
		app, name, forOneApp := strings.Cut(item.Name, ".")
		switch key := [2]string{item.Site, item.Name}; {
		case !wire.ValidName(item.Site), forOneApp && (!wire.ValidName(app) || !wire.ValidVariable(name)), !forOneApp && !wire.ValidVariable(item.Name):
			return fmt.Errorf("item %d has an invalid site or name", i+1)
		case len(item.Value) > secrets.MaxVariableBytes:
			return fmt.Errorf("the value of item %d has more than %d bytes", i+1, secrets.MaxVariableBytes)
		case seen[key]:
			return fmt.Errorf("%s of site %s is named twice", item.Name, item.Site)
		default:
			seen[key] = true
		}
	}
	return nil
}

// recipientsOf leaves out the regions that have no business with the site, although each can read the whole repository.
func (g *Gateway) recipientsOf(item hubapi.SecretVariable, regions map[string]string) ([]string, error) {
	recipients, wanted := []string{g.cfg.SecretKeys.Recipient()}, []string{item.Region}
	if stored, known := g.cfg.Sites.Remembered(item.Site); known {
		wanted = append(wanted, sites.RegionOf(stored))
	}
	for _, region := range wanted {
		switch key, exists := regions[region]; {
		case !exists:
		case key == "":
			return nil, remedy.Wrap(fmt.Errorf("region %s of site %s has never connected, so its key is not known", region, item.Site),
				"start the region, and run the command again")
		default:
			recipients = append(recipients, key)
		}
	}
	return recipients, nil
}
