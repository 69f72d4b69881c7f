package telemetry

// Audit is the stream of a node's audit logs, encoded like PodLogs. Audit is not below Streams, because its spool
// exists only on request and never drops a record to make room.
const Audit Stream = 4

// IsLog reports whether the stream's batches are the result of EncodeLogs.
func (s Stream) IsLog() bool { return s == PodLogs || s == Audit }

// Annotations of the events in a server's audit log. The log's reader finds gaps by the first three.
const (
	// AuditRun identifies one start of the API server.
	AuditRun = "audit.atoll.dev/run"
	// AuditNumber counts the events of a run, from 1.
	AuditNumber = "audit.atoll.dev/number"
	// AuditLast marks the last event of a run that ended cleanly.
	AuditLast = "audit.atoll.dev/last"
	// AuditOmitted counts the caller's earlier refused requests that have no event.
	AuditOmitted = "audit.atoll.dev/omitted"
)
