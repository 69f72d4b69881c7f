package firewall

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// The verdicts that package unix lacks.
const drop, accept = 0, 1

// table is a table of the host's firewall.
type table struct {
	ruleset.Table
	ruleset.Flags
	bases  []ruleset.BaseChain
	chains map[string][]ruleset.Rule
	sets   map[string][]ruleset.Attrs // the anonymous ones; named sets can be huge and change often
}

// effect is what one rule does to a packet.
type effect struct {
	matches     answer
	verdict     int32
	target      string
	conditional bool // the rule has a condition
	selective   bool // on addresses, on ports, or on the links of pods
}

func (e *effect) require(a answer) { e.matches, e.conditional = min(e.matches, a), true }

func (e *effect) decide(data ruleset.Attrs) {
	v := data.Nested(unix.NFTA_DATA_VERDICT)
	e.verdict, e.target = int32(v.Number(unix.NFTA_VERDICT_CODE)), v.Text(unix.NFTA_VERDICT_CHAIN)
}

func (t *table) apply(rule ruleset.Rule, p packet) effect {
	out, r := effect{matches: yes, verdict: unix.NFT_CONTINUE}, registers{unknown(registerBytes)}
	for _, e := range rule.Exprs {
		switch e.Name {
		case "counter", "log":
		case "meta":
			r.store(e.Number(unix.NFTA_META_DREG), p.meta(e.Number(unix.NFTA_META_KEY)))
		case "ct":
			r.store(e.Number(unix.NFTA_CT_DREG), p.conntrack(e.Number(unix.NFTA_CT_KEY)))
		case "payload":
			header := p.header(e.Number(unix.NFTA_PAYLOAD_BASE))
			r.store(e.Number(unix.NFTA_PAYLOAD_DREG), header.slice(e.Number(unix.NFTA_PAYLOAD_OFFSET), int(e.Number(unix.NFTA_PAYLOAD_LEN))))
			out.selective = true
		case "bitwise":
			r.bitwise(e)
		case "cmp":
			with := e.Value(unix.NFTA_CMP_DATA)
			out.require(r.compare(e.Number(unix.NFTA_CMP_SREG), e.Number(unix.NFTA_CMP_OP), with))
			out.selective = out.selective || string(with) == podLinkPrefix
		case "range":
			from := r.compare(e.Number(unix.NFTA_RANGE_SREG), unix.NFT_CMP_GTE, e.Value(unix.NFTA_RANGE_FROM_DATA))
			to := r.compare(e.Number(unix.NFTA_RANGE_SREG), unix.NFT_CMP_LTE, e.Value(unix.NFTA_RANGE_TO_DATA))
			out.require(min(from, to).invertIf(e.Number(unix.NFTA_RANGE_OP) == unix.NFT_RANGE_NEQ))
		case "lookup":
			t.lookup(e, r, &out)
		case "match":
			name := e.Text(unix.NFTA_MATCH_NAME)
			out.require(p.extension(name, e.Number(unix.NFTA_MATCH_REV), e.Attrs[unix.NFTA_MATCH_INFO]))
			out.selective = out.selective || name != "conntrack"
		case "immediate":
			if register := e.Number(unix.NFTA_IMMEDIATE_DREG); register == unix.NFT_REG_VERDICT {
				out.decide(e.Nested(unix.NFTA_IMMEDIATE_DATA))
			} else {
				r.store(register, known(e.Value(unix.NFTA_IMMEDIATE_DATA)...))
			}
		case "reject", "target", "queue":
			if name := e.Text(unix.NFTA_TARGET_NAME); e.Name == "reject" || name == "REJECT" {
				out.verdict = drop
			} else if e.Name == "queue" || name == "NFQUEUE" { // a program decides
				out.verdict = accept
			}
		default:
			out.require(maybe)
			r = registers{unknown(registerBytes)}
		}
	}
	return out
}

func (t *table) lookup(e ruleset.Expr, r registers, out *effect) {
	found, element := r.lookup(e.Number(unix.NFTA_LOOKUP_SREG), t.sets[e.Text(unix.NFTA_LOOKUP_SET)])
	out.require(found.invertIf(e.Number(unix.NFTA_LOOKUP_FLAGS)&unix.NFT_LOOKUP_F_INV != 0))
	switch register := e.Number(unix.NFTA_LOOKUP_DREG); {
	case e.Attrs[unix.NFTA_LOOKUP_DREG] == nil:
	case register != unix.NFT_REG_VERDICT:
		r.store(register, unknown(registerBytes))
	case found == yes:
		out.decide(element.Nested(unix.NFTA_SET_ELEM_DATA))
	default:
		out.verdict = accept // for all that is known
	}
}

// place is where a packet is dropped: at a rule, or by the chain's policy if the handle is zero.
type place struct {
	chain  string
	handle uint64
}

// fate is what can happen to a packet in a chain.
type fate struct {
	mayPass, mayReturn bool
	// dropped is where the packet ends if no uncertain rule matches. It is zero if the packet does not end that way.
	dropped place
	// explicit means that the owner has singled out such packets, as opposed to dropping everything that is left.
	explicit bool
}

// trace follows a packet through a base chain as if atoll's own rules were absent.
func (t *table) trace(base ruleset.BaseChain, p packet) fate {
	f := t.walk(base.Name, p, map[string]fate{})
	if f.mayReturn && !base.Drops {
		f.mayPass = true
	} else if f.mayReturn && f.dropped == (place{}) {
		f.dropped = place{chain: base.Name}
	}
	return f
}

// walk visits each chain once, however many rules jump there.
func (t *table) walk(chain string, p packet, visited map[string]fate) (f fate) {
	if before, ok := visited[chain]; ok {
		return before
	}
	visited[chain] = fate{mayPass: true}
	defer func() { visited[chain] = f }()
	for _, rule := range t.chains[chain] {
		e := t.apply(rule, p)
		if e.matches == no || strings.HasPrefix(rule.Comment, commentPrefix) {
			continue
		}
		var next fate
		switch e.verdict {
		case accept:
			next.mayPass = true
		case drop:
			next = fate{dropped: place{chain, rule.Handle}, explicit: e.conditional}
		case unix.NFT_RETURN:
			next.mayReturn = true
		case unix.NFT_JUMP, unix.NFT_GOTO:
			next = t.walk(e.target, p, visited)
		default:
			continue
		}
		f.mayPass = f.mayPass || next.mayPass
		if e.verdict == unix.NFT_JUMP && next.mayReturn {
			continue
		}
		f.mayReturn = f.mayReturn || next.mayReturn
		if e.matches == yes {
			f.dropped, f.explicit = next.dropped, next.explicit || e.selective
			return f
		}
	}
	f.mayReturn = true
	return f
}
