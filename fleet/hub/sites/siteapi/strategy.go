package siteapi

import (
	"reflect"
	"strings"
	"time"
	_ "time/tzdata" // a container without files knows time zones too

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// strategy decides what a site may be.
type strategy struct{}

const (
	mostVariables     = 256
	mostVariableBytes = 16 << 10
)

// validate returns all that is wrong with a site at once; old is nil for a new one.
func (strategy) validate(site, old *api.Site) error {
	meta := field.NewPath("metadata")
	problems := validation.ValidateObjectMeta(&site.ObjectMeta, false, siteName, meta)
	if old != nil {
		problems = append(problems, validation.ValidateObjectMetaUpdate(&site.ObjectMeta, &old.ObjectMeta, meta)...)
	}
	spec := field.NewPath("spec")
	if zone := site.Spec.TimeZone; zone != "" {
		if _, err := time.LoadLocation(zone); err != nil || strings.EqualFold(zone, "local") {
			problems = append(problems, field.Invalid(spec.Child("timeZone"), zone, "not a time zone; write it like America/Chicago"))
		}
	}
	variables, given := spec.Child("variables"), site.Spec.Variables
	if old != nil && reflect.DeepEqual(given, old.Spec.Variables) {
		given = nil // a repository may declare more, such as long secrets, and the site must still take a pin
	}
	if len(given) > mostVariables {
		problems = append(problems, field.TooMany(variables, len(given), mostVariables))
	}
	size := 0
	for name, value := range given {
		at := variables.Key(name)
		size += len(name) + len(value.JSON)
		if !wire.ValidVariable(name) {
			problems = append(problems, field.Invalid(at, name, "a name is letters, digits, - _ and dots, and begins with a letter or _"))
		}
		if value.Any() == nil {
			problems = append(problems, field.Invalid(at, value.JSON, "a value is a string, a whole number, true or false"))
		}
	}
	if size > mostVariableBytes {
		problems = append(problems, field.TooLong(variables, nil, mostVariableBytes))
	}
	if n := site.Spec.Network.BytesPerSecond; n < 0 {
		problems = append(problems, field.Invalid(spec.Child("network", "bytesPerSecond"), n, "cannot be negative"))
	}
	if len(problems) == 0 {
		return nil
	}
	return apierrors.NewInvalid(api.InventoryVersion.WithKind("Site").GroupKind(), site.Name, problems)
}

func siteName(name string, _ bool) []string {
	if wire.ValidName(name) {
		return nil
	}
	return []string{"a site's name is at most 63 lower-case letters, digits, dots and dashes, and begins and ends with a letter or digit"}
}
