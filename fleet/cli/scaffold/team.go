package scaffold

import "fmt"

const teamApp = `# yaml-language-server: $schema=../../.atoll/app.schema.json
# A directory with an app.yaml is an app, whose name must be unique in the fleet.
description: a first app, to edit or delete
namespace: %q # one of the team's namespaces
`

const teamConfigMap = `apiVersion: v1
kind: ConfigMap
metadata:
  name: hello
data:
  message: "hello from ${site}"
`

// InitTeam is Init for a team's repository, which holds only apps.
func InitTeam(dir, team, namespace string) ([]string, error) {
	files, err := schemaFiles(team)
	if err != nil {
		return nil, err
	}
	app := "apps/" + team + "-hello/"
	files[app+"app.yaml"] = fmt.Appendf(nil, teamApp, namespace)
	files[app+"configmap.yaml"] = []byte(teamConfigMap)
	if err := checkNew(dir, "--team "+team+" --schemas", files); err != nil {
		return nil, err
	}
	return write(dir, files)
}
