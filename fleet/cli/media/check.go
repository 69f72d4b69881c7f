package media

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"

	"github.com/atollhq/atoll/internal/remedy"
)

var (
	mirrorPattern    = regexp.MustCompile(`\Ahttps?://[-\w.:/~%\[\]]{1,500}\z`)
	packagePattern   = regexp.MustCompile(`\A[a-z0-9][-a-z0-9+.]{0,100}[a-z0-9+]\z`)
	kernelArgPattern = regexp.MustCompile(`\A[-\w.,:=/]{1,200}\z`)
)

// Check validates what the user has chosen.
func (i Image) Check() error {
	if _, err := os.Lstat(i.Output); err == nil {
		return remedy.Wrap(fmt.Errorf("%s exists", i.Output), "name a new file, and copy that file to the stick afterwards")
	}
	if suites[i.Release] == "" {
		return remedy.Wrap(fmt.Errorf("%q is not a supported Debian release", i.Release), "use --debian 13 or --debian 12")
	}
	if i.Kernel != "stable" && i.Kernel != "backports" {
		return remedy.Wrap(fmt.Errorf("%q is not a choice of kernel", i.Kernel), "use --kernel stable or --kernel backports")
	}
	if !mirrorPattern.MatchString(i.Mirror) || !mirrorPattern.MatchString(i.SecurityMirror) {
		return remedy.Wrap(errors.New("a mirror is not a plain HTTP or HTTPS URL"), "give URLs without a password, because the image keeps them")
	}
	for _, name := range i.Packages {
		if !packagePattern.MatchString(name) {
			return remedy.Wrap(fmt.Errorf("%q is not the name of a Debian package", name), "write it like --package firmware-realtek")
		}
	}
	for _, arg := range i.KernelArgs {
		if !kernelArgPattern.MatchString(arg) {
			return remedy.Wrap(fmt.Errorf("%q is not a kernel argument", arg), "use up to 200 letters, digits and the signs - _ . , : = /")
		}
	}
	return nil
}

// CheckHost reports what keeps this machine from building an image.
func CheckHost() error {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" || os.Geteuid() != 0 {
		return remedy.Wrap(errors.New("building an image needs root on Linux for amd64"), "run this with sudo on Debian or Ubuntu")
	}
	for _, tool := range []string{"bash", "unshare", "debootstrap", "sfdisk", "mke2fs", "mformat", "mcopy"} {
		if _, err := exec.LookPath(tool); err != nil {
			return remedy.Wrap(fmt.Errorf("%s is not installed", tool), "apt-get install debootstrap debian-archive-keyring fdisk e2fsprogs mtools")
		}
	}
	return nil
}
