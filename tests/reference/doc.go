// Package reference generates the pages of docs/reference that describe kinds, metrics and the installer, and fails
// when a checked-in page is stale. The pages of commands and settings are generated in the same way by the tests of
// pkg/cli and pkg/config. scripts/reference rewrites all of them.
package reference
