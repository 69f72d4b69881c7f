package repo_test

import (
	"fmt"
	"regexp"
	"strings"
)

// secretAfterSudo matches a command that gives sudo a secret, as a variable or as an argument. sudo logs both.
var secretAfterSudo = regexp.MustCompile("sudo [^|`;&{\\n]*?(\\b[A-Z_]*(TOKEN|PASSWORD|SECRET|DATASTORE|PROXY)[A-Z_]*=|\\$\\{?[A-Z_]*(TOKEN|PASSWORD|SECRET|DATABASE)|" +
	`--(\w+-)?(token|password|datastore|datastore-endpoint|proxy)[ =]|--from-literal[ =](?i:password|token|secret\w*)=)`)

func secretsAfterSudo(tr tree) (problems []string) {
	for _, name := range tr.names {
		if strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "tests/") {
			continue
		}
		for _, command := range secretAfterSudo.FindAllString(strings.ReplaceAll(tr.read(name), "\\\n", " "), -1) {
			problems = append(problems, fmt.Sprintf("%s: sudo would log the secret in %q; pass it on standard input or in a file", name, command))
		}
	}
	return problems
}
