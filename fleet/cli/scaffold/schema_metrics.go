package scaffold

import "github.com/atollhq/atoll/fleet/api/wire"

func metricRule() schema {
	return object("Judge a release by the pods' Prometheus metrics or by the ingress's figures, with exactly one of ratio and quantile.", properties{
		"namespace": name("Namespace of the pods or the Ingress. The default is the app's."),
		"ingress":   text("Name of the Ingress, HTTPRoute or GRPCRoute whose requests count, in place of pods and port."),
		"pods":      text("Label selector of the pods, such as app=till."),
		"port":      typed("Number or name of the container port that serves the metrics.", "integer", "string"),
		"path":      matching("Path of the metrics, by default /metrics. With ingress, the one of its paths that counts.", `^/`),
		"ratio": object("The share of bad events among all.", properties{
			"bad":   text(`Counter of the bad events, such as sales_total{result="failed"}. With ingress, the default is the failed requests.`),
			"total": text("Counter of all events. With ingress, the default is all requests."),
			"max":   typed("Highest share that passes, such as 5% or 0.05.", "number", "string"),
		}, "max"),
		"quantile": object("A quantile of a histogram.", properties{
			"histogram": text("Name of the histogram without _bucket, with optional label matchers. With ingress, the default is the wait for the response."),
			"q":         typed("The quantile, such as 0.95 or 95%.", "number", "string"),
			"max":       typed("Highest value that passes, in the histogram's unit.", "number"),
		}, "q", "max"),
		"period":    duration("How long to count, from the first event. The default is 5m."),
		"minEvents": integer("The period is extended until it has this many events. The default is 100.", 1, 1e9),
		"onBreach": oneOf("What a breach does. The default is halt.",
			wire.BreachHalt, wire.BreachRollback, wire.BreachObserve),
	})
}
