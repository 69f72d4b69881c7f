package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// HubRekeyCommand is `atoll hub rekey`.
func HubRekeyCommand(s Streams) *cli.Command {
	step := func(name string, to hubapi.RekeyPhase, usage, description string, flags ...cli.Flag) *cli.Command {
		return &cli.Command{
			Name: name, Usage: usage, Flags: append(flags, hubKubeconfigFlag(), outputFlag(allFormats)),
			Description: description + "\nThe step takes effect when you restart the hub, and can be repeated.\n\nExamples:\n\n   atoll hub rekey " + name,
			Action:      func(c *cli.Context) error { return stepHubRekey(c, s, to) },
		}
	}
	return &cli.Command{
		Name:  "rekey",
		Usage: "replace the hub's CAs, signing keys and age key",
		Description: "Run start, switch and finish, and restart the hub after each. Sites follow by themselves, and no pod restarts.\n" +
			"The commands ask the running hub, and need an administrator of all sites.",
		Subcommands: []*cli.Command{
			step("start", hubapi.RekeyStarted, "make new keys, and let sites trust both the old and the new ones",
				"The hub goes on serving with the old keys. Each site renews its certificate when it next connects."),
			step("switch", hubapi.RekeySwitched, "serve and sign with the new keys",
				"Offline sites and existing logins still reach the hub. A site stops trusting the old keys when it next connects."),
			step("finish", hubapi.RekeyFinished, "refuse the old keys",
				"Refuses while a site, a region, an enrolment token or a secret needs the old keys. Logins with the old CA stop working.",
				&cli.BoolFlag{Name: "force", Usage: "finish all the same; the sites that status lists must then enrol again"}),
			{
				Name: "status", Usage: "show the phase, and what still needs the old keys",
				Description: "Examples:\n\n   atoll hub rekey status\n   atoll hub rekey status -o json",
				Flags:       []cli.Flag{hubKubeconfigFlag(), outputFlag(allFormats)},
				Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
					status, err := h.HubRekey(c.Context)
					if err != nil {
						return err
					}
					return printHubRekey(c, s, status)
				}),
			},
		},
	}
}

func stepHubRekey(c *cli.Context, s Streams, to hubapi.RekeyPhase) error {
	if c.Args().Present() { // such as a site's name, from somebody who means that site's keys
		return argument.Wrong(remedy.Wrap(errors.New("the command takes no argument"), "for the keys of a site, run `atoll fleet site rekey`"))
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	status, err := h.StepHubRekey(c.Context, hubapi.HubRekeyStep{Phase: to, Force: c.Bool("force")})
	if err != nil {
		return err
	}
	return printHubRekey(c, s, status)
}

func printHubRekey(c *cli.Context, s Streams, st hubapi.HubRekey) error {
	return printAs(s, c.String("output"), st, func(w io.Writer) error {
		if st.Phase == hubapi.RekeyNone {
			fmt.Fprintln(w, "The hub has never been rekeyed. Begin with `atoll hub rekey start`.")
			return nil
		}
		fmt.Fprintf(w, "Phase:        %s, since %s\nNew CA:       SHA-256 %s\nNew age key:  %s\n\n",
			st.Phase, st.Changed.Local().Format("2006-01-02 15:04 MST"), st.CAHash, st.Recipient)
		if err := printPending(w, st.Pending); err != nil {
			return err
		}
		fmt.Fprintln(w, nextInHubRekey(st))
		return nil
	})
}

func printPending(w io.Writer, pending []hubapi.Pending) error {
	if len(pending) == 0 {
		return nil
	}
	err := printTable(w, "PENDING\tNAME\tWHY", pending, func(p hubapi.Pending) []any { return []any{p.Kind, p.Name, p.Why} })
	fmt.Fprintln(w)
	var shown []string
	for _, p := range pending {
		if line := "For each " + p.Kind + ": " + p.Remedy + "."; !slices.Contains(shown, line) {
			shown = append(shown, line)
			fmt.Fprintln(w, line)
		}
	}
	return err
}

func nextInHubRekey(st hubapi.HubRekey) string {
	switch {
	case len(st.Restart) > 0:
		return "Restart the hub on " + prose.List(st.Restart) + " for this step to take effect: systemctl restart atoll-hub"
	case st.Phase == hubapi.RekeyStarted:
		return "Back up the hub, because older backups lack the new keys. Then run `atoll hub rekey switch`; offline sites can follow later."
	case st.Phase == hubapi.RekeySwitched:
		return "The hub cannot see copies of the old CA. Replace those in logins, kubeconfigs, Git clients, load balancers and install sticks.\n" +
			"When nothing is pending, run `atoll hub rekey finish`. Until then the old keys work."
	}
	return "The hub refuses its old keys. A backup from before the rekey needs today's signing/rekey.json after its restore."
}
