// Package volume is the `atoll volume` commands for replicated volumes.
package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/volume/admin"
	"github.com/atollhq/atoll/pkg/volume/migrate"
	"github.com/atollhq/atoll/pkg/volume/report"
)

const requestTimeout = 30 * time.Second

// Server is the running server of this machine; admin.Client is one.
type Server interface {
	List(ctx context.Context) ([]api.Volume, error)
	Do(ctx context.Context, action admin.Action, id string) error
}

// Commands has what the commands need.
type Commands struct {
	In       io.Reader
	Out, Err io.Writer
	Server   Server
	API      func(*cli.Context) (kubernetes.Interface, error)
}

// All returns the subcommands.
func (v Commands) All() []*cli.Command {
	return []*cli.Command{
		v.list(), v.migrate(),
		v.action(admin.Recover, "let a replicated volume go on with an older copy, when its current copies are lost for good",
			"Use it when `atoll status` says that only a node which cannot return has every acknowledged write. The newest whole copy\n"+
				"in reach becomes the volume, and overwrites the others if they return after all.",
			"%s would go on with an older copy: the writes that only the lost copies have would be gone",
			"%s goes on with the newest copy in reach."),
		v.action(admin.Repair, "repair the damaged file system of a replicated volume when it is next mounted",
			"Runs e2fsck with every fix accepted. Damaged files may be lost or end up in lost+found, so take a VolumeSnapshot first.",
			"the file system of %s would be repaired, which can lose damaged files",
			"%s is repaired when it is next mounted."),
		v.scrub(), v.delete(),
		{Name: migrate.CopyCommand, Hidden: true, Action: func(c *cli.Context) error {
			if c.NArg() != 2 {
				return argument.Wrong(errors.New("this command is run by a migration, with two directories"))
			}
			return migrate.CopyAsChild(c.Args().Get(0), c.Args().Get(1), v.In, v.Out)
		}},
	}
}

func yesFlag() cli.Flag { return &cli.BoolFlag{Name: "yes", Usage: "confirm the change"} }

func confirm(c *cli.Context, format string, args ...any) error {
	if c.Bool("yes") {
		return nil
	}
	return argument.Wrong(remedy.Wrap(fmt.Errorf(format, args...), "add --yes to do it"))
}

func (v Commands) action(action admin.Action, usage, description, warning, done string) *cli.Command {
	return &cli.Command{
		Name: string(action), Usage: usage, ArgsUsage: "NAMESPACE/CLAIM", Flags: []cli.Flag{yesFlag()},
		Description: description + "\n\nExample:\n\n   sudo atoll volume " + string(action) + " shop/data-ledger-0 --yes",
		Action: func(c *cli.Context) error {
			volume, err := v.named(c)
			if err != nil {
				return err
			}
			if err := confirm(c, warning, report.NameOf(volume)); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context, requestTimeout)
			defer cancel()
			if err := v.Server.Do(ctx, action, volume.ID); err != nil {
				return err
			}
			_, err = fmt.Fprintf(v.Err, done+"\n", report.NameOf(volume))
			return err
		},
	}
}

// named returns the volume that a command's only argument names.
func (v Commands) named(c *cli.Context) (api.Volume, error) {
	if c.NArg() != 1 {
		return api.Volume{}, argument.Wrong(remedy.Wrap(errors.New("name one claim"), "`atoll volume list` shows them"))
	}
	ctx, cancel := context.WithTimeout(c.Context, requestTimeout)
	defer cancel()
	volumes, err := v.Server.List(ctx)
	if err != nil {
		return api.Volume{}, err
	}
	volume, found := Find(volumes, c.Args().First())
	if !found {
		return volume, remedy.Wrap(fmt.Errorf("there is no replicated volume %q", c.Args().First()), "`atoll volume list` shows them")
	}
	return volume, nil
}

func (v Commands) scrub() *cli.Command {
	return &cli.Command{
		Name: "scrub", Usage: "verify the copies of a replicated volume now, and repair damaged blocks", ArgsUsage: "NAMESPACE/CLAIM",
		Description: "Reads every current copy from its disk at 16 MiB/s, as the weekly scrub does, while the volume stays in use. Run it on the\n" +
			"server that has the volume mounted. Safe to interrupt.\n\nExample:\n\n   sudo atoll volume scrub shop/data-ledger-0",
		Action: func(c *cli.Context) error {
			volume, err := v.named(c)
			if err != nil {
				return err
			}
			fmt.Fprintf(v.Err, "Verifying the copies of %s. This is safe to interrupt.\n", report.NameOf(volume))
			if err := v.Server.Do(c.Context, admin.Scrub, volume.ID); err != nil {
				return err
			}
			_, err = fmt.Fprintln(v.Err, "The current copies are verified, and damaged blocks, if any, are repaired.")
			return err
		},
	}
}

func (v Commands) delete() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete a replicated volume, or leftover copies, that no PersistentVolume names", ArgsUsage: "ID", Flags: []cli.Flag{yesFlag()},
		Description: "A volume with the reclaim policy Retain outlives its PersistentVolume, and `atoll volume list` shows its ID. A reset or a\n" +
			"restore of the datastore can leave copies that belong to no volume, and `atoll status` shows their ID.\n\n" +
			"Example:\n\n   sudo atoll volume delete pvc-5f0c9a52-7d1e-4c0b-9d59-3a8e1f6b2c47 --yes",
		Action: func(c *cli.Context) error {
			id := c.Args().First()
			if c.NArg() != 1 || id == "" || strings.Contains(id, "/") || id[0] == '.' {
				return argument.Wrong(remedy.Wrap(errors.New("give one ID"), "to delete a claim and its volume, run `atoll kubectl delete pvc`"))
			}
			if err := confirm(c, "the data of %s would be deleted on all servers", id); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context, requestTimeout)
			defer cancel()
			if err := v.Server.Do(ctx, admin.Delete, id); err != nil {
				return err
			}
			_, err := fmt.Fprintf(v.Err, "%s is deleted; a server that is off deletes its copy when it returns.\n", id)
			return err
		},
	}
}

// Find returns the volume with this claim, NAMESPACE/NAME, or this ID.
func Find(volumes []api.Volume, name string) (api.Volume, bool) {
	i := slices.IndexFunc(volumes, func(v api.Volume) bool { return v.ID == name || report.NameOf(v) == name })
	if i < 0 {
		return api.Volume{}, false
	}
	return volumes[i], true
}

// Known lists the replicated volumes for a command that also works without any.
func (v Commands) Known(ctx context.Context) ([]api.Volume, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	volumes, err := v.Server.List(ctx)
	if errors.Is(err, admin.ErrNoVolumes) || errors.Is(err, status.ErrNotRunning) {
		return nil, nil
	}
	return volumes, err
}

// ToReset returns the replicated volumes that `atoll volume reset` means, and the names that belong to none. Without
// names it means those that are lost. A volume that works is refused: one mistyped name would empty a database.
func ToReset(all []api.Volume, names []string) (volumes []api.Volume, others []string, err error) {
	if len(names) == 0 {
		return slices.DeleteFunc(slices.Clone(all), func(v api.Volume) bool { return !v.Lost || v.Snapshot }), nil, nil
	}
	for _, name := range names {
		switch v, found := Find(all, name); {
		case !found:
			others = append(others, name)
		case v.Problem == nil || v.State == api.Degraded:
			return nil, nil, remedy.Wrap(fmt.Errorf("the replicated volume %s is %s, not lost", name, v.State), "to start it empty all the same, delete its claim")
		default:
			volumes = append(volumes, v)
		}
	}
	return volumes, others, nil
}

// Reset gives volumes new, empty copies.
func (v Commands) Reset(ctx context.Context, volumes []api.Volume) (err error) {
	for _, volume := range volumes {
		within, cancel := context.WithTimeout(ctx, requestTimeout)
		failed := v.Server.Do(within, admin.Reset, volume.ID)
		if cancel(); failed != nil {
			err = errors.Join(err, fmt.Errorf("reset %s: %w", report.NameOf(volume), failed))
			continue
		}
		fmt.Fprintf(v.Err, "%s begins with an empty volume.\n", report.NameOf(volume))
	}
	return err
}

// CheckRemoval refuses to remove a server that has the only current copy of a volume, or may have it.
func CheckRemoval(volumes []api.Volume, node string) error {
	names := report.SoleCopies(volumes, node)
	if len(names) == 0 {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("no other server in reach has a current copy of %s", strings.Join(names, ", ")),
		"keep %s running until `atoll volume list` shows a second current copy; if it is lost for good, add --abandon-volumes", node)
}
