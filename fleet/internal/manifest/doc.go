// Package manifest presents rendered apps to people and tools: as a diff, or as objects without their secrets.
package manifest
