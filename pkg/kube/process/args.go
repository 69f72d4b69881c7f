package process

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	cliflag "k8s.io/component-base/cli/flag"
	"k8s.io/component-base/compatibility"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

// ErrNoFlag is in the errors of Parse and Check for a flag that the component does not have.
var ErrNoFlag = errors.New("has no flag")

// Args is a set of command-line arguments of an upstream component: flag name without dashes to value.
type Args map[string]string

// With returns a copy of a in which the users' arguments, "name=value" or "--name=value" or just "name", have replaced ours.
// Only the last value of a name counts, except that feature-gates are joined.
func (a Args) With(user []string) Args {
	out := maps.Clone(a)
	for _, arg := range user {
		name, value, ok := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if !ok {
			value = "true"
		}
		if name == "feature-gates" && out[name] != "" {
			value = out[name] + "," + value
		}
		out[name] = value
	}
	return out
}

// List returns the arguments as --name=value in name order.
func (a Args) List() []string {
	out := make([]string, 0, len(a))
	for _, name := range slices.Sorted(maps.Keys(a)) {
		out = append(out, "--"+name+"="+a[name])
	}
	return out
}

// Parse parses a with the flags of an upstream component. A flag that the component does not know is an error with a remedy that
// names the atoll flag through which the user gave it.
func Parse(component string, args Args, sets cliflag.NamedFlagSets) (*pflag.FlagSet, error) {
	fs := joined(component, sets)
	if err := fs.Parse(args.List()); err != nil {
		return nil, explain(component, fs, err)
	}
	return fs, nil
}

// Check returns all that the component would refuse of a user's arguments, so that the program can refuse to start: some components are
// made long after the node is ready. The flags must belong to options that nobody uses and to a registry of their own, see Unshared.
func Check(component string, user []string, sets cliflag.NamedFlagSets) error {
	fs := joined(component, sets)
	fs.SetOutput(io.Discard) // flags that go out of use are told of when they are used
	var errs []error
	for _, arg := range (Args{}).With(user).List() {
		if err := fs.Parse([]string{arg}); err != nil {
			errs = append(errs, explain(component, fs, err))
		}
	}
	return errors.Join(errs...)
}

// Unshared returns a registry for flags that are parsed to check them. The components share upstream's own, in which feature gates and
// versions stay when the flags that named them are gone.
func Unshared() compatibility.ComponentGlobalsRegistry {
	return compatibility.NewComponentGlobalsRegistry()
}

func joined(component string, sets cliflag.NamedFlagSets) *pflag.FlagSet {
	fs := pflag.NewFlagSet(component, pflag.ContinueOnError)
	fs.SetNormalizeFunc(cliflag.WordSepNormalizeFunc)
	for _, name := range sets.Order {
		fs.AddFlagSet(sets.FlagSets[name])
	}
	return fs
}

// explain says what is wrong with an argument in terms of the setting through which the user gave it.
func explain(component string, fs *pflag.FlagSet, err error) error {
	setting := component + "-arg"
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return remedy.Wrap(fmt.Errorf("%s: %w", component, err), "correct the value in %s, or remove it", setting)
	}
	name := unknown.GetSpecifiedName()
	var known []string
	fs.VisitAll(func(f *pflag.Flag) { known = append(known, f.Name) })
	if near := config.Nearest(name, known); near != "" {
		return remedy.Wrap(fmt.Errorf("%s %w %s, the nearest is %s", component, ErrNoFlag, name, near), "write %s=VALUE in %s, or remove it", near, setting)
	}
	return remedy.Wrap(fmt.Errorf("%s %w %s", component, ErrNoFlag, name),
		"remove it from %s, or look for its name at https://kubernetes.io/docs/reference/command-line-tools-reference/%s/", setting, component)
}
