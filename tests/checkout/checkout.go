// Package checkout names the code that a benchmark measures, from the Git checkout around the working directory.
package checkout

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

const dirty = "-dirty"

var versionLine = regexp.MustCompile(`(?m)^\s*Version = "v(\d+\.\d+)(?:\.0)?(.*)"`)

// Commit returns the short hash of HEAD, with -dirty after edits, or "unknown" outside a checkout. Edits of Markdown
// files do not count, because each benchmark rewrites its page before the next one runs.
func Commit() string {
	commit := git("rev-parse", "--short=8", "HEAD")
	if commit == "" {
		return "unknown"
	}
	if git("diff", "--name-only", "HEAD", "--", ":/", ":(top,exclude)*.md") != "" {
		commit += dirty
	}
	return commit
}

// Name gives each distinct commit with its version, in Markdown: 0.4-dev (`4ed177bf`).
func Name(commits ...string) string {
	var names []string
	for _, commit := range slices.Compact(slices.Sorted(slices.Values(commits))) {
		version := "an unknown version"
		source := git("show", strings.TrimSuffix(commit, dirty)+":pkg/version/version.go")
		if m := versionLine.FindStringSubmatch(source); m != nil {
			version = m[1] + m[2]
		}
		names = append(names, fmt.Sprintf("%s (`%s`)", version, commit))
	}
	return strings.Join(names, " and ")
}

// git returns "" on a failure, as in a source archive. Benchmarks run as root, often in another user's checkout.
func git(args ...string) string {
	out, err := exec.Command("git", append([]string{"-c", "safe.directory=*"}, args...)...).Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}
