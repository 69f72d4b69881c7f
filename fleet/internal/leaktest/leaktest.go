// Package leaktest finds goroutines that outlive a package's tests.
package leaktest

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

// Main runs the tests of a package, for its TestMain, and fails it when something of the fleet service still runs after all of them.
func Main(m *testing.M) {
	code := m.Run()
	var left string
	for end := time.Now().Add(time.Minute); code == 0 && time.Now().Before(end); <-time.After(20 * time.Millisecond) {
		buf := make([]byte, 1<<20)
		left = ""
		for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
			if strings.Contains(stack, "atollhq/atoll/fleet") && !strings.Contains(stack, "TestMain") {
				left = stack
			}
		}
		if left == "" {
			break
		}
	}
	if left != "" {
		fmt.Fprintln(os.Stderr, "still running:\n"+left)
		code = 1
	}
	os.Exit(code)
}
