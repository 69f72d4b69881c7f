// Package suite runs the tests of one package in a binary that holds those of many. Only the code that tests/together
// generates calls it.
package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unsafe"
)

// Suite has the tests of one directory's package, or of its external test package.
type Suite struct {
	Dir   string // relative to the module's root
	Tests []testing.InternalTest
	Fuzz  []testing.InternalFuzzTarget
	Main  func(*testing.M)
}

// Root is the directory below which each package has a hard link to the binary, at the package's own path.
const Root = "linked"

// Run runs the suites that the binary's path names. Arguments and the environment would not do, because tests start
// their own binary again with others.
func Run(m *testing.M, suites []Suite) {
	binary, err := os.Executable()
	suites = slices.DeleteFunc(suites, func(s Suite) bool {
		return !strings.HasSuffix(filepath.Dir(binary), "/"+Root+"/"+s.Dir)
	})
	if len(suites) == 0 {
		panic(fmt.Sprintf("the path %q names no package of this binary: %v", binary, err))
	}
	run := func(m *testing.M) { m.Run() }
	for _, s := range suites {
		add(m, "tests", s.Tests)
		add(m, "fuzzTargets", s.Fuzz)
		if s.Main != nil {
			run = s.Main
		}
	}
	run(m)
}

// add appends to a field of m. Only the main function that go test writes can make a testing.M, since that takes an
// internal package. If the field changes, this panics.
func add[T any](m *testing.M, name string, more []T) {
	field := reflect.ValueOf(m).Elem().FieldByName(name)
	list := reflect.NewAt(field.Type(), unsafe.Pointer(field.UnsafeAddr())).Interface().(*[]T)
	*list = append(*list, more...)
}
