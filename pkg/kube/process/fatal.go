package process

import (
	"log/slog"
	"slices"
)

// fatalMessages are what the kubelet logs before it calls os.Exit itself, mostly while it starts. Lowered like its other
// errors of that time, they would leave a node that restarts without saying why.
var fatalMessages = []string{
	"Failed to initialize internal modules",
	"Failed to start cAdvisor",
	"Kubelet failed to get node info",
	"Failed to start ContainerManager",
	"Failed to listen and serve",
	"Failed to serve",
	"Failed to create listener for podResources endpoint",
	"Failed to create listener for pods API endpoint",
}

func lastWords(r slog.Record) bool {
	return r.Level >= slog.LevelError && slices.Contains(fatalMessages, r.Message)
}
