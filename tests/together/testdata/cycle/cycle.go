// Package cycle has a test that imports a, whose test imports cycle.
package cycle

// Name is for the test of a.
const Name = "cycle"
