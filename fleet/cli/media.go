package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/media"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetMedia(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "media",
		Usage:     "write the image of a USB stick that installs blank machines for this hub",
		ArgsUsage: "FILE",
		Description: "The image has Debian for amd64 with its signed boot chain, the hub's address and CA, and no secret. A machine that\n" +
			"boots from it installs to an empty disk, and shows a code for `atoll fleet site approve`. Building needs root on Linux.\n\n" +
			"Examples:\n\n   sudo atoll fleet media atoll.img\n   sudo atoll fleet media --package firmware-realtek --package intel-microcode atoll.img",
		Flags: hubFlags(
			&cli.StringFlag{Name: "debian", Usage: "Debian release: 13 or 12", Value: "13"},
			&cli.StringFlag{Name: "kernel", Usage: "stable, or backports for hardware that is newer than the release", Value: "stable"},
			&cli.StringSliceFlag{Name: "package", Usage: "further Debian package, from main or non-free-firmware; repeatable"},
			&cli.StringFlag{Name: "kernel-args", Usage: "further kernel arguments, separated by spaces, such as console=ttyS0,115200"},
			&cli.StringFlag{Name: "mirror", Usage: "Debian mirror, for the build and the machines' updates", Value: "http://deb.debian.org/debian"},
			&cli.StringFlag{Name: "security-mirror", Usage: "mirror of Debian's security updates", Value: "http://deb.debian.org/debian-security"},
			&cli.StringFlag{Name: "mirror-key", Usage: "file with the OpenPGP public key of a mirror that you sign yourself"},
			&cli.StringFlag{Name: "cache-dir", Usage: "directory for the Debian system, which later builds reuse for a week", Value: "/var/cache/atoll-media"},
		),
		Action: func(c *cli.Context) error {
			file, err := oneArgument(c, "file")
			if err != nil {
				return err
			}
			began := time.Now()
			image := media.Image{
				Output: file, Cache: c.String("cache-dir"), Mirror: c.String("mirror"), SecurityMirror: c.String("security-mirror"),
				Release: c.String("debian"), Kernel: c.String("kernel"),
				Packages: c.StringSlice("package"), KernelArgs: strings.Fields(c.String("kernel-args")),
				Progress: func(step string) { fmt.Fprintf(s.Err, "[%4.0f s] %s\n", time.Since(began).Seconds(), step) },
			}
			if err := image.Check(); err != nil {
				return argument.Wrong(err)
			}
			if c.IsSet("mirror-key") {
				if image.MirrorKey, err = media.ReadMirrorKey(c.String("mirror-key")); err != nil {
					return argument.Wrong(err)
				}
			}
			if err := media.CheckHost(); err != nil {
				return err
			}
			hub, err := connectHub(c)
			if err != nil {
				return err
			}
			if image.Seed, err = hub.Seed(c.Context); err != nil {
				return remedy.Wrap(fmt.Errorf("get the hub's address and CA: %w", err), "%s", cmp.Or(remedy.Of(err), "upgrade the hub if it is older than this client"))
			}
			image.Binary = hub.DownloadBinary
			if err := image.Build(c.Context); err != nil {
				return err
			}
			image.Progress(fmt.Sprintf("wrote %s, whose machines will contact %s", file, image.Seed.Hub))
			return nil
		},
	}
}
