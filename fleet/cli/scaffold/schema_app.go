package scaffold

import (
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
)

func appSchema() schema {
	return orEmpty(object("One app of an atoll fleet repository.", withValues(properties{
		"name":        name("Name of the app. The default is the name of its directory."),
		"description": text("What the app is for."),
		"namespace":   name("Namespace for objects that name none."),
		"engine":      oneOf("How files become objects. By default, detected from the files.", repo.Raw, repo.Kustomize, repo.Helm),
		"path":        text("Directory of the manifests, kustomization or chart, relative to this file."),
		"archive": object("Take the app's files from an archive instead of the repository.", properties{
			"url":      matching("HTTPS URL of a .tgz, .tar.zst or .zip file.", `^https://`),
			"checksum": matching("sha256: followed by the archive's SHA-256 in hex.", `^sha256:[0-9a-f]{64}$`),
			"path":     text("Directory inside the archive."),
		}, "url", "checksum"),
		"chart":   object("Take a Helm chart from a chart repository or registry. `atoll fleet lock` pins it.", chartKeys(), "repository", "name", "version"),
		"release": name("Helm release name. The default is the app's name."),
		"targets": list("Sites that get the app. Without targets, every site does.", object("A set of sites.", withTarget(properties{}))),
		"require": matching("Label selector of the only sites at which the app may run, also in a failover.", `\S`),
		"overlays": list("Changes for some sites. All matching overlays apply, in order.", object("An overlay.", withValues(withTarget(properties{
			"name":    name("Name shown in the plan."),
			"path":    text("kustomize: directory built instead of the app's path. raw: objects to add or replace."),
			"patches": patches(),
			"chart":   object("Another chart or version. Keys that are left out come from the app's chart.", chartKeys()),
		})), "name")),
		"variables":       mapOf("Variables that groups and sites may set, used in manifests as ${name}.", variable()),
		"dependsOn":       list("Apps that must be healthy at a site before this one is applied.", name("")),
		"health":          list("Health checks in addition to the readiness of the app's objects.", healthRule()),
		"guards":          guards(),
		"strategy":        strategy(),
		"patches":         patches(),
		"images":          list("Images that only an operator names. Sites stage them with the app.", text("")),
		"repin":           scalar("Change this value to pin the app's image tags to the digests that they have now."),
		"apiVersions":     list("APIs that sites have but the repository does not define: group/version[/Kind].", text("")),
		"namespaceLabels": mapOf("Labels for the app's namespace.", text("")),
		"substitute":      oneOf[any]("Where ${name} is replaced. true means auto and false means off.", "auto", "variables", "off", true, false),
		"allow": object("Exceptions to the checks of a push, as Kind/name or file patterns.", properties{
			"clearText": list("What may hold unencrypted secrets.", text("")),
			"schema":    list("What is exempt from schema validation.", text("")),
		}),
		"runHooks":              boolean("Run objects that are annotated as hooks of Argo CD or Helm at their events, in any engine."),
		"todo":                  todo(),
		"restartOnConfigChange": boolean("Restart pods when their ConfigMaps or Secrets change. The default is true."),
	})))
}

func todo() schema {
	return list("What `atoll fleet import` has left to do. Each entry refuses a push.", object("One task.", properties{
		"what": text("The old file and line, and what is missing."),
		"try":  text("How to finish."),
	}, "what"))
}

func chartKeys() properties {
	return properties{
		"repository": matching("URL of the chart repository, or oci://host/path without the chart's name.", `^(https?|oci)://`),
		"name":       text("Name of the chart."),
		"version":    text("A version such as 1.2.3, or a range such as ~1.2."),
	}
}

func withValues(keys properties) properties {
	keys["values"] = typed("Helm values. They override valuesFiles.", "object")
	keys["valuesFiles"] = list("Helm values files, relative to this file. Later files win.", text(""))
	return keys
}

func patches() schema {
	return list("Patches for the rendered objects, as in a kustomization.", object("Either patch or path.", properties{
		"patch": typed("A strategic merge patch or a JSON patch.", "string", "object", "array"),
		"path":  text("File that holds the patch, relative to this file."),
		"target": object("The objects to patch.", properties{
			"group":              text("API group."),
			"version":            text("API version."),
			"kind":               text("Kind."),
			"namespace":          text("Namespace."),
			"name":               text("Name."),
			"labelSelector":      text("Label selector."),
			"annotationSelector": text("Annotation selector."),
		}),
	}))
}

func variable() schema {
	return object("A variable.", properties{
		"type":        oneOf("Type of the value. A secret is an encrypted string for each site.", wire.TypeString, wire.TypeInt, wire.TypeBool, repo.TypeSecret),
		"default":     scalar("Value for sites that set none."),
		"required":    boolean("Every site that gets the app must set a value. A secret is required by default."),
		"description": text("What the variable means."),
		"oneOf":       list("The allowed values.", scalar("")),
		"pattern":     text("Regular expression (RE2) that a string must match."),
		"min":         typed("Lowest allowed integer.", "integer"),
		"max":         typed("Highest allowed integer.", "integer"),
	}, "type")
}

func healthRule() schema {
	return object("A health check with exactly one of cel, http, job and metrics.", properties{
		"name":    name("Name shown in reports."),
		"timeout": duration("How long the check may take to pass."),
		"cel": object("Evaluate a CEL expression over one object.", properties{
			"apiVersion": text("API version of the object."),
			"kind":       text("Kind of the object."),
			"namespace":  text("Namespace of the object. The default is the app's."),
			"name":       text("Name of the object."),
			"healthy":    text("Expression over `object` that is true when the app is healthy."),
			"failed":     text("Expression over `object` that is true when the app has failed."),
		}, "apiVersion", "kind", "name", "healthy"),
		"http": object("Send a GET request to a Service.", properties{
			"namespace": name("Namespace of the Service. The default is the app's."),
			"service":   text("Name of the Service."),
			"port":      integer("Port of the Service.", 1, 65535),
			"path":      matching("Path of the request. The default is /.", `^/`),
			"status":    integer("Expected status code.", 100, 599),
		}, "service", "port"),
		"job": object("Require a Job of the app to succeed.", properties{
			"namespace": name("Namespace of the Job. The default is the app's."),
			"name":      text("Name of the Job."),
		}, "name"),
		"metrics": metricRule(),
	}, "name")
}
