package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/hub"
)

func hubTelemetryFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "metrics-url", EnvVars: []string{"ATOLL_HUB_METRICS_URL"},
			Usage: "Prometheus remote write URL for the sites' metrics, such as https://prometheus.example/api/v1/write",
		},
		&cli.StringFlag{
			Name: "metrics-headers-file", EnvVars: []string{"ATOLL_HUB_METRICS_HEADERS_FILE"},
			Usage: "file with HTTP headers for --metrics-url, one a line, such as Authorization",
		},
		&cli.StringFlag{
			Name: "logs-url", EnvVars: []string{"ATOLL_HUB_LOGS_URL"},
			Usage: "OTLP/HTTP URL for the logs of the sites' pods, such as https://collector.example/v1/logs",
		},
		&cli.StringFlag{
			Name: "logs-headers-file", EnvVars: []string{"ATOLL_HUB_LOGS_HEADERS_FILE"},
			Usage: "file with HTTP headers for --logs-url, one a line, such as Authorization",
		},
		&cli.StringFlag{
			Name: "mqtt-url", EnvVars: []string{"ATOLL_HUB_MQTT_URL"},
			Usage: "MQTT 5 broker for the messages that sites forward, such as mqtts://broker.example:8883",
		},
		&cli.StringFlag{
			Name: "mqtt-username", EnvVars: []string{"ATOLL_HUB_MQTT_USERNAME"},
			Usage: "user name for --mqtt-url",
		},
		&cli.StringFlag{
			Name: "mqtt-password-file", EnvVars: []string{"ATOLL_HUB_MQTT_PASSWORD_FILE"},
			Usage: "file with the password of --mqtt-username",
		},
		&cli.StringFlag{
			Name: "mqtt-ca-file", EnvVars: []string{"ATOLL_HUB_MQTT_CA_FILE"},
			Usage: "file with the CA of --mqtt-url in PEM, instead of the host's CAs",
		},
	}
}

func hubTelemetry(c *cli.Context) hub.Telemetry {
	return hub.Telemetry{
		MetricsURL: c.String("metrics-url"), MetricsHeadersFile: c.String("metrics-headers-file"),
		LogsURL: c.String("logs-url"), LogsHeadersFile: c.String("logs-headers-file"),
		MQTTURL: c.String("mqtt-url"), MQTTUsername: c.String("mqtt-username"),
		MQTTPasswordFile: c.String("mqtt-password-file"), MQTTCAFile: c.String("mqtt-ca-file"),
	}
}
