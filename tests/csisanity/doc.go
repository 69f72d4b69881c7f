// Package csisanity pins csi-sanity, the test suite of the CSI specification. It is a module of its own because the
// suite needs a newer version of the specification than atoll links. scripts/conformance-storage runs it.
package csisanity
