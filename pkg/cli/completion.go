package cli

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/pkg/config"
)

// completeSettings offers the settings of a role for the word that is being typed.
func completeSettings(s Streams, role config.Role) cli.BashCompleteFunc {
	return func(*cli.Context) {
		args := os.Args
		if len(args) > 0 && args[len(args)-1] == "--generate-bash-completion" {
			args = args[:len(args)-1]
		}
		word, before := "", ""
		if len(args) > 1 {
			word, before = args[len(args)-1], args[len(args)-2]
		}
		for _, w := range config.Complete(role, before, word) {
			fmt.Fprintln(s.Out, w)
		}
	}
}
