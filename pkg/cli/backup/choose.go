package backup

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/survivor"
)

func (e Env) choose() *cli.Command {
	return &cli.Command{
		Name:      "choose",
		Usage:     "after a recovery from quorum loss, choose between the survivor's copies and a newer backup",
		ArgsUsage: "backup|copy",
		Description: "`atoll status` names the backup and its volumes. Backups are paused until you have chosen.\n" +
			"With backup, the pods of those volumes stop, and start again when the volumes are restored.\n\n" +
			"Examples:\n\n   sudo atoll backup choose --yes backup\n   sudo atoll backup choose --yes copy",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the choice"}},
		Action: func(c *cli.Context) error {
			var loss, result string
			use := survivor.Choice(c.Args().First())
			switch use {
			case survivor.UseBackup:
				loss = "everything written to the survivor's copies since the recovery would be lost"
				result = "The backup replaces the survivor's copies. `atoll status` shows the progress."
			case survivor.UseCopy:
				loss = "the writes that only the backup has would stay out of the volumes"
				result = "The volumes go on with the survivor's copies, and backups resume."
			}
			if c.NArg() != 1 || result == "" {
				return wrong("name one choice, after the flags", "write backup or copy")
			} else if !c.Bool("yes") {
				return wrong(loss, "add --yes to do it")
			}
			if _, err := e.send(c.Context, command.Request{Operation: command.Choose, Use: use}); err != nil {
				return err
			}
			_, err := fmt.Fprintln(e.Err, result)
			return err
		},
	}
}
