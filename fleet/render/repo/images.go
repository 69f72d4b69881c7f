package repo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// MaxListedImages is how many images one app.yaml can list.
const MaxListedImages = 200

// ListedImage is an entry of app.yaml's images: one that no pod spec of the app names, because an operator creates the
// pods. Reference may contain variables.
type ListedImage struct {
	Reference string
	Line      int
}

func readImages(a *App, fields map[string]value) {
	if f, ok := fields["repin"]; ok && !f.null() {
		if a.Repin = f.node.Value; f.node.Kind != yaml.ScalarNode || len(a.Repin) > 100 {
			f.finding("must be a number, a date or a short text", "write `repin: 1`, and raise the number to ask again")
		}
	}
	items := fields["images"].list()
	if len(items) > MaxListedImages {
		fields["images"].finding(fmt.Sprintf("has more than %d images", MaxListedImages), "split the app")
		return
	}
	for _, item := range items {
		if item.node.Kind != yaml.ScalarNode || item.node.Tag != "!!str" {
			item.finding("must be an image reference", "write one reference per item, as `- registry.example/db:16.4`")
			continue
		}
		text := item.text()
		if err := checkListedImage(a, text); err != nil {
			item.finding(err.Error(), "write it as in a pod, as registry.example/db:16.4; ${name} must be a variable of the app")
		} else if slices.ContainsFunc(a.Images, func(other ListedImage) bool { return other.Reference == text }) {
			item.finding(text+" is listed twice", "keep one of them")
		} else {
			a.Images = append(a.Images, ListedImage{Reference: text, Line: item.node.Line})
		}
	}
}

// checkListedImage checks only the names in a reference with variables: its form depends on each site's values.
func checkListedImage(a *App, text string) error {
	if !strings.Contains(text, "${") {
		return CheckImageReference(text)
	}
	values := map[string]any{VariableSite: "", VariableTimeZone: ""}
	for name, v := range a.Variables {
		if v.Secret && strings.Contains(text, "${"+name+"}") {
			return fmt.Errorf("${%s} is a secret, and may stand only under stringData of a Secret", name)
		}
		values[name] = ""
	}
	if _, err := wire.Fill(text, values); err != nil {
		return fmt.Errorf("%s%w", text, err) // the error begins with a colon, after an empty path
	}
	return nil
}

// CheckImageReference returns an error for a reference that the kubelet would refuse.
func CheckImageReference(text string) error {
	if len(text) > wire.MaxImageReference {
		return fmt.Errorf("an image reference has at most %d characters", wire.MaxImageReference)
	}
	if _, err := reference.ParseNormalizedNamed(text); err != nil {
		return fmt.Errorf("%q is not an image reference: %w", text, err)
	}
	return nil
}
