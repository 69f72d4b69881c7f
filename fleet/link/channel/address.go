package channel

import (
	"net/http"
	"net/netip"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// ServeAddress is the handler of wire.PathAddress.
func ServeAddress(w http.ResponseWriter, r *http.Request) {
	setAddress(w, r)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
}

// setAddress tells a caller which address the request came from. X-Forwarded-For needs no list of trusted proxies
// here, because the hub decides nothing by the result: a caller that forges the header misleads only itself.
func setAddress(w http.ResponseWriter, r *http.Request) {
	forwarded, _, _ := strings.Cut(r.Header.Get("X-Forwarded-For"), ",")
	for _, text := range []string{strings.TrimSpace(forwarded), r.RemoteAddr} {
		addr, err := netip.ParseAddr(text)
		if withPort, portErr := netip.ParseAddrPort(text); portErr == nil {
			addr, err = withPort.Addr(), nil
		}
		if err == nil {
			w.Header().Set(wire.HeaderAddress, addr.Unmap().WithZone("").String())
			return
		}
	}
}
