package resolvconf

import "slices"

const (
	hostFile = "/etc/resolv.conf"
	// resolvedFile lists the servers behind systemd-resolved's stub.
	resolvedFile = "/run/systemd/resolve/resolv.conf"
)

// OfHost returns how the host resolves names now. configured is the value of --resolv-conf, which replaces the host's
// files. The servers behind systemd-resolved follow its stub, for those who cannot reach that.
func OfHost(configured string) File {
	if configured != "" {
		return Read(configured)
	}
	f := Read(hostFile)
	if f.HasStub() {
		f.Servers = add(f.Servers, maxServers, Read(resolvedFile).Servers...)
	}
	return f
}

// Upstream returns the file that names the servers outside the host.
func Upstream(configured string) string {
	switch {
	case configured != "":
		return configured
	case Read(hostFile).HasStub() && len(Read(resolvedFile).Servers) > 0:
		return resolvedFile
	}
	return hostFile
}

// HasStub reports whether a server is on loopback, where only the host's own processes reach it.
func (f File) HasStub() bool { return slices.ContainsFunc(f.Servers, isStub) }

// WithoutStubs returns what pods and other nodes can use of f.
func (f File) WithoutStubs() File {
	f.Servers = slices.DeleteFunc(slices.Clone(f.Servers), isStub)
	return f
}
