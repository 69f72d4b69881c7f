package releases

import (
	"fmt"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/substitute"
)

// Variables are the values that a release fills in, with the secret ones in clear text.
type Variables struct {
	values map[string]any
	secret []string
}

// Variables resolves the variables of the release.
func (in *Input) Variables() (Variables, error) {
	values, err := wire.Resolve(in.Bundle.Variables, in.App.Variables)
	if err != nil {
		return Variables{}, err
	}
	secret := in.Bundle.SecretVariables()
	for _, name := range secret {
		delete(values, name) // ciphertext must never stand in for a value that is missing
	}
	for _, v := range in.Hidden {
		if name := v.Variable(); name != "" {
			values[name] = v.Value
		}
	}
	return Variables{values, secret}, nil
}

// Fill changes an object in place.
func (v Variables) Fill(object wire.Manifest) error {
	if wire.Untouched(object) {
		return nil
	}
	if misplaced := substitute.MisplacedSecrets(object, v.secret); len(misplaced) > 0 {
		return fmt.Errorf("%v: %s: ${%s} is a secret, and may stand only under stringData of a Secret",
			object["kind"], strings.Join(misplaced[0].Path, "."), misplaced[0].Name)
	}
	_, err := wire.Fill(object, v.values)
	return err
}
