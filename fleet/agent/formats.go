package agent

import "github.com/atollhq/atoll/internal/versioned"

// Formats of the agent's records; see docs/reference/formats.md.
const (
	acceptedFormat   versioned.Format = 1 // also stands for the blobs that the record names
	inventoryFormat  versioned.Format = 1 // in the head, for the pieces too
	trialFormat      versioned.Format = 1
	activationFormat versioned.Format = 1
	recoveryFormat   versioned.Format = 1
	holdFormat       versioned.Format = 1
)
