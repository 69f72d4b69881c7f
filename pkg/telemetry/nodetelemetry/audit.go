package nodetelemetry

import (
	"path/filepath"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

// AuditLogs lists the audit logs that a node can send.
func AuditLogs(cfg config.Config) []collect.AuditLog {
	logs := []collect.AuditLog{{Name: "atoll.sessions", Path: filepath.Join(cfg.DataDir, "agent", "logs", "sessions.log")}}
	if cfg.Role != config.Server {
		return logs
	}
	args := process.Args{}
	if cfg.Audit {
		args["audit-log-path"] = layout.New(cfg.DataDir).AuditLog
	}
	path := args.With(cfg.APIServerArgs)["audit-log-path"]
	if path == "-" { // standard output
		path = ""
	}
	return append(logs, collect.AuditLog{Name: "kubernetes.audit", Path: path})
}
