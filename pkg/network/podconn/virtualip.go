package podconn

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// ClientsPath is where a server accepts the list of a virtual IP's clients.
const ClientsPath = "/v1/virtual-ip/clients"

const (
	// listEvery is the age that a connection needs to be sure of a reset. Each look walks the conntrack table.
	listEvery = 3 * time.Second
	// repeatEvery brings an unchanged list to a server that has restarted.
	repeatEvery = time.Minute
	// tellFor outlasts the announcement of the address, and the start of a pod that died with the former holder.
	tellFor, tellEvery = 30 * time.Second, time.Second
	// maxClients keeps a list below the size limit of a message.
	maxClients = 20000
)

// ClientList is what the holder of virtual IPs sends to the other servers.
type ClientList struct {
	Clients map[netip.Addr][]Client `json:"clients"` // by virtual IP
}

// Client is an open connection to a virtual IP.
type Client struct {
	From netip.AddrPort `json:"from"`
	Port uint16         `json:"port"`
}

// Clients is the component that tells the clients of a virtual IP when it has moved to this server.
//
// It only provokes them. The reset is this kernel's, or a pod's, answer to a connection that it does not know. So a
// stale or wrong list cannot end a connection that works.
type Clients struct {
	held func() map[netip.Addr]time.Time
	send func(context.Context, ClientList) error
	log  *slog.Logger

	mu       sync.Mutex
	received map[netip.Addr][]Client
}

// NewClients returns the component. held has the addresses that this server holds, and send reaches the other servers.
func NewClients(held func() map[netip.Addr]time.Time, send func(context.Context, ClientList) error, log *slog.Logger) *Clients {
	return &Clients{held: held, send: send, log: log.With("component", "vip-clients"), received: map[netip.Addr][]Client{}}
}

// ToServers returns the function that sends a list to the other living servers.
func ToServers(network *peers.Network) func(context.Context, ClientList) error {
	return func(ctx context.Context, list ClientList) error {
		nodes := network.Nodes()
		errs := make([]error, len(nodes))
		var wg sync.WaitGroup
		for i, node := range nodes {
			if _, server := node.Labels["node-role.kubernetes.io/control-plane"]; server && node.Name != network.Self() && !peers.Dead(node) {
				wg.Go(func() {
					errs[i] = network.PodClient(node.Name, peers.PodServers).Call(ctx, http.MethodPut, ClientsPath, list, &struct{}{})
				})
			}
		}
		wg.Wait()
		return errors.Join(errs...)
	}
}

// Receive keeps another server's list, in place of earlier ones for the same addresses.
func (c *Clients) Receive(_ context.Context, list ClientList) (struct{}, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.received, list.Clients)
	return struct{}{}, nil
}

// Name implements run.Component.
func (*Clients) Name() string { return "vip-clients" }

// Run implements run.Component.
func (c *Clients) Run(ctx context.Context, ready func()) error {
	ready()
	inherited := map[connection]time.Time{} // with the time of the last provocation
	var sent map[connection]bool
	var listed, repeat time.Time
	for range loop.Every(ctx, tellEvery) {
		now, held := time.Now(), c.held()
		for _, conn := range c.inherit(held) {
			inherited[conn] = now.Add(tellFor)
		}
		maps.DeleteFunc(inherited, func(conn connection, last time.Time) bool {
			_, holds := held[conn.peer.Addr()]
			return !holds || now.After(last)
		})
		if err := provoke(slices.Collect(maps.Keys(inherited))); err != nil {
			return err
		}
		if len(held) == 0 || now.Sub(listed) < listEvery-tellEvery/2 {
			continue
		}
		listed = now
		open, err := connectionsTo(held)
		if err != nil {
			return err
		}
		if now.Before(repeat) && maps.Equal(open, sent) {
			continue
		}
		sent, repeat = open, now.Add(repeatEvery)
		if err := c.publish(ctx, held, open); err != nil {
			c.log.Debug("not all servers know the clients of the virtual IP", "err", err)
			repeat = now
		}
	}
	return nil
}

// inherit takes the received connections of the addresses that this server holds.
func (c *Clients) inherit(held map[netip.Addr]time.Time) (all []connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr := range held {
		for _, client := range c.received[addr] {
			if addr.Is4() && client.From.Addr().Is4() {
				all = append(all, connection{living: client.From, peer: netip.AddrPortFrom(addr, client.Port)})
			}
		}
		delete(c.received, addr)
	}
	if len(all) > 0 {
		c.log.Info("resetting connections to the former holder of the virtual IP", "connections", len(all))
	}
	return all
}

func (c *Clients) publish(ctx context.Context, held map[netip.Addr]time.Time, open map[connection]bool) error {
	list := ClientList{Clients: map[netip.Addr][]Client{}}
	for addr := range held {
		list.Clients[addr] = nil // replaces a list that is no longer true
	}
	for conn := range open {
		addr := conn.peer.Addr()
		list.Clients[addr] = append(list.Clients[addr], Client{From: conn.living, Port: conn.peer.Port()})
	}
	ctx, cancel := context.WithTimeout(ctx, listEvery)
	defer cancel()
	return c.send(ctx, list)
}

func connectionsTo(held map[netip.Addr]time.Time) (map[connection]bool, error) {
	open := map[connection]bool{}
	err := walkFlows(func(f flow) bool {
		if _, holds := held[f.client.peer.Addr()]; holds && f.open() && len(open) < maxClients {
			open[f.client] = true
		}
		return false
	})
	return open, err
}
