package worker

import (
	"context"
	"errors"
	"io/fs"
	"reflect"
	"slices"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/graph"
	"github.com/atollhq/atoll/internal/remedy"
)

// teamContext stands for a context of the worker. The team decides which credentials a download gets.
type teamContext string

// exports are the parent's functions and file systems that one job may use.
type exports struct {
	ctx    context.Context
	types  graph.Types
	values []any // from firstExport
}

func (e *exports) replace(value any) any {
	if err, ok := value.(error); ok {
		return newFailure(err, e.types)
	}
	v := reflect.ValueOf(value)
	if _, ok := value.(fs.FS); !ok && v.Kind() != reflect.Func {
		return nil
	}
	if v.Comparable() {
		if i := slices.Index(e.values, value); i >= 0 {
			return firstExport + address(i)
		}
	}
	e.values = append(e.values, value)
	return firstExport + address(len(e.values)-1)
}

func (e *exports) restore(replacement any, _ reflect.Type) any {
	switch r := replacement.(type) {
	case address:
		return e.values[r-firstExport]
	case teamContext:
		return team.With(e.ctx, string(r))
	}
	return replacement.(*failure).restore()
}

// function returns the zero Value for an unknown address.
func (e *exports) function(at address) reflect.Value {
	if at < firstExport || int(at-firstExport) >= len(e.values) {
		return reflect.Value{}
	}
	value := e.values[at-firstExport]
	if files, ok := value.(fs.FS); ok {
		value = serveFiles(files)
	}
	return reflect.ValueOf(value)
}

// failure stands for an error whose type is not copied.
type failure struct {
	text, remedy string
	missing      bool
	cause        error // the first in the chain whose type is copied
}

func newFailure(err error, types graph.Types) *failure {
	f := &failure{err.Error(), remedy.Of(err), errors.Is(err, fs.ErrNotExist), err}
	for f.cause != nil && !types.Has(reflect.TypeOf(f.cause)) {
		f.cause = errors.Unwrap(f.cause)
	}
	return f
}

func (f *failure) restore() error {
	switch {
	case f.remedy != "":
		return remedy.Wrap(f, "%s", f.remedy)
	case f.text == fs.ErrNotExist.Error(): // os.IsNotExist does not call Is
		return fs.ErrNotExist
	}
	return f
}

func (f *failure) Error() string        { return f.text }
func (f *failure) Unwrap() error        { return f.cause }
func (f *failure) Is(target error) bool { return f.missing && target == fs.ErrNotExist }
