package dns

import (
	"context"
	"time"

	"github.com/coredns/coredns/plugin"
	"github.com/coredns/coredns/plugin/pkg/nonwriter"
	"github.com/miekg/dns"
)

// A pod searches differently from its host: it appends the search domains before it tries a name with dots, and it
// keeps the domains that the host had when the pod started. searched and completed give it the host's result anyway.

// forward asks the name servers in the background, because the forward plugin ignores deadlines. It gives up by itself
// within seconds, and the channel then yields nil.
func (b *boundary) forward(ctx context.Context, w dns.ResponseWriter, query *dns.Msg) <-chan *dns.Msg {
	answer, done := nonwriter.New(w), make(chan *dns.Msg, 1)
	go func() {
		defer close(done)
		defer func() { _ = recover() }()                                  // as CoreDNS does on its own goroutines
		_, _ = plugin.NextOrFailure(b.Name(), b.next, ctx, answer, query) // a failure leaves no message
		done <- answer.Msg
	}()
	return done
}

func renamed(r *dns.Msg, name string) *dns.Msg {
	query := r.Copy()
	query.Question[0].Name = dns.Fqdn(name)
	return query
}

func found(m *dns.Msg) bool { return m != nil && m.Rcode == dns.RcodeSuccess && len(m.Answer) > 0 }

// searched forwards a name that ends in a search domain. If that domain's server fails or is silent while the stem has
// an address, as a name of the LAN has without the uplink, NXDOMAIN lets the client go on to the stem.
func (b *boundary) searched(ctx context.Context, w dns.ResponseWriter, r *dns.Msg, stem string) (int, error) {
	pending := b.forward(ctx, w, r.Copy())
	var answer *dns.Msg
	select {
	case answer = <-pending:
		if usable(answer) {
			return dns.RcodeSuccess, w.WriteMsg(answer)
		}
		pending = nil
	case <-time.After(optionalWait):
	}
	for bare := b.forward(ctx, w, new(dns.Msg).SetQuestion(dns.Fqdn(stem), dns.TypeA)); pending != nil || bare != nil; {
		select {
		case answer = <-pending:
			if usable(answer) {
				return dns.RcodeSuccess, w.WriteMsg(answer)
			}
			pending = nil
			if answer == nil { // the stem, which was asked later, would only delay the failure
				bare = nil
			}
		case m := <-bare:
			if found(m) {
				return reply(w, r, dns.RcodeNameError)
			}
			bare = nil
		}
	}
	if answer == nil {
		return dns.RcodeServerFailure, nil
	}
	return dns.RcodeSuccess, w.WriteMsg(answer)
}

// completed returns an alias of a single label into the first search domain that has the name, and the records there.
// It waits only briefly, since most pods have just tried those domains.
func (b *boundary) completed(ctx context.Context, w dns.ResponseWriter, r *dns.Msg) []dns.RR {
	q := r.Question[0]
	var answers []<-chan *dns.Msg
	for _, domain := range b.search {
		answers = append(answers, b.forward(ctx, w, renamed(r, q.Name+domain)))
	}
	waiting, cancel := context.WithTimeout(ctx, b.wait())
	defer cancel()
	for i, answer := range answers {
		select {
		case m := <-answer:
			// musl takes NXDOMAIN for an IPv6 address to mean that there is no IPv4 address either.
			if found(m) || (q.Qtype == dns.TypeAAAA && m != nil && m.Rcode == dns.RcodeSuccess) {
				header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeCNAME, Class: dns.ClassINET, Ttl: hostNameTTL}
				return append([]dns.RR{&dns.CNAME{Hdr: header, Target: dns.Fqdn(q.Name + b.search[i])}}, m.Answer...)
			}
		case <-waiting.Done():
		}
	}
	return nil
}
