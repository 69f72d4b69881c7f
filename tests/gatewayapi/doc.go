// Package gatewayapi runs upstream's Gateway API conformance suite. It is a module of its own, so that the suite's
// dependencies stay out of atoll's go.mod.
//
// scripts/conformance-gateway builds the test binary and runs it on a lab node; docs/project/conformance.md has the results.
package gatewayapi
