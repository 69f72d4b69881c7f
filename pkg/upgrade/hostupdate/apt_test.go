package hostupdate_test

import (
	"os/exec"
	"regexp"
	"testing"
)

func TestAptScript(t *testing.T) {
	if err := exec.Command("unshare", "--mount", "--net", "apt-get", "--version").Run(); err != nil {
		t.Skipf("needs root and apt: %v", err)
	}
	for name, row := range map[string]struct{ host, want string }{
		"expired index": {`installed app 1; publish app 2`, `exit 0: app=2 \n`},
		"phased update": {`installed app 1; publish app 2 'Phased-Update-Percentage: 1'`, `exit 0: app=2 \n`},
		"old kernels": {
			`for v in $(uname -r) 90.7 90.8 90.9 90.10 90.11; do installed linux-image-$v 1; done
			installed linux-headers-90.9 1 'Depends: linux-image-90.9'
			apt-mark hold linux-image-90.7
			installed driver 1 'Depends: linux-image-90.8'
			installed meta 1 'Depends: linux-image-90.11'
			publish linux-image-90.12 1; publish meta 2 'Depends: linux-image-90.12'`,
			`exit 0: driver=1 linux-image-running=1 linux-image-90.11=1 linux-image-90.12=1 linux-image-90.7=1 linux-image-90.8=1 meta=2 \n`,
		},
		"no room in /usr": {
			`installed app 1; publish app 2 'Installed-Size: 900000000000'`, `needs \d+ MiB in /usr.*\nexit 1: app=1 \n`,
		},
		"no room in /boot": {
			`installed meta 1; fallocate -l 20M /boot/initrd.img-90.1
			publish linux-image-90.2 1; publish meta 2 'Depends: linux-image-90.2'`,
			`needs 60 MiB in /boot, which has 44 MiB free.*\nexit 1: meta=1 \n`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			script := ". testdata/apt-host.sh\n" + row.host + "\nupdate"
			out, err := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "sh", "-c", script).CombinedOutput()
			if err != nil || !regexp.MustCompile(row.want).Match(out) {
				t.Errorf("want %s, got %v:\n%s", row.want, err, out)
			}
		})
	}
}
