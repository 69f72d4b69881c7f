// Package version says which atoll this is and what it is made of.
//
// scripts/build stamps Version, Commit and Built from git through the linker; a plain `go build` leaves the values below.
package version

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"time"
)

// Set by the linker, never by code.
var (
	// Version is the release, or the next release with -dev. scripts/version reads this line and adds the commit, as in
	// v0.4.0-dev.2068.gd5df4545. Nodes compare versions only for equality: releases before 0.4 print v0.0.0-COMMIT.
	Version = "v0.7.0-dev"
	// Commit is the full hash, with -dirty appended when files had been changed.
	Commit = "unknown"
	// Built is the date of the commit, in RFC 3339.
	Built = ""
)

// BuiltAt is the earliest time that it can be: no clock is right that says less. Zero when it is not known. The times of the program's file say nothing: whoever
// installs it writes them by the clock of that machine.
func BuiltAt() time.Time {
	at, _ := time.Parse(time.RFC3339, Built) // zero when it fails
	return at
}

// GoVersion returns the version of Go that atoll was built with.
func GoVersion() string { return runtime.Version() }

// String returns one line for people: "atoll v0.3.0 (commit abc1234, go1.27.5, linux/amd64)".
func String() string {
	commit := Commit
	if len(commit) == len("da39a3ee5e6b4b0d3255bfef95601890afd80709") {
		commit = commit[:12]
	}
	return fmt.Sprintf("atoll %s (commit %s, %s, %s/%s)", Version, commit, GoVersion(), runtime.GOOS, runtime.GOARCH)
}

// Of returns the version of a linked Go module, such as k8s.io/kubernetes, or "" when it is not linked.
func Of(module string) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, dep := range info.Deps {
		if dep.Path != module {
			continue
		}
		if dep.Replace != nil {
			return dep.Replace.Version
		}
		return dep.Version
	}
	return ""
}
