// Package model holds the Promela model of the volume replication protocol and the test that checks it with spin.
// No product code imports it.
package model
