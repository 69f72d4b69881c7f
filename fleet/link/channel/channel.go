// Package channel is the one connection between a site and the hub: opened by the site, used by both.
//
// A site dials out to port 443, by TLS 1.3 and through whatever proxy there is, and upgrades to a WebSocket, which proxies let pass.
// The WebSocket carries yamux streams, and each stream one plain HTTP request, from either side. What is asked and answered is the business
// of the handlers on both ends; this package keeps the connection, its limits and its manners:
//
//   - The site proves its key by its client certificate or, where a balancer has ended the TLS connection, by signing a nonce of the hub.
//   - Control goes before bulk: frames are short, the kernel queues little, and few blobs are on the way at once, so that a small request
//     waits for a few frames and not for a file.
//   - An idle channel is a ping of some 250 bytes as seldom as the path allows. The site learns how seldom: twice as often after a death
//     that nobody announced, a little less often after each ping that went well.
//   - An idle channel costs the hub one goroutine (lazymux.go), and a small request one packet each way (wsConn.Write).
//   - Pokes, hellos and small reports need no stream where both sides know calls (calls.go).
//   - Sites that lose the hub together come back spread over the time that the hub has named.
//   - Nothing that a site sends makes the hub hold more than a few MiB for it: streams, their windows, headers and documents are bounded.
//     Only a handler that accepts upgraded streams (streams.go) adds to that, by a window for each.
//   - Of two sessions of a site the one with the higher epoch stays; at the same epoch the newer.
package channel

import (
	"errors"
	"time"
)

const (
	frameBytes     = 16 << 10  // of one write to the connection, so that others get their turn
	pieceBytes     = 1 << 10   // of one write to yamux, which keeps a buffer as long as the longest for the life of the session
	windowBytes    = 256 << 10 // of a stream, unless window.go widens it; the least that yamux takes
	backlog        = 32        // streams that wait to be accepted
	streamsOfSite  = 16        // at once, that a site has open to the hub
	streamsOfHub   = 192       // at once, that the hub has open to a site: those of people, and control
	bulkAtOnce     = 2         // blobs that one session sends at once
	refusalsToKill = 200       // streams above the limit, after which a session ends
	headerBytes    = 16 << 10
	notSentBytes   = 32 << 10 // unsent bytes that the kernel takes before a write waits

	writeTimeout  = 30 * time.Second // for one frame, and for the answer to a ping
	openTimeout   = 75 * time.Second
	answerTimeout = 5 * time.Minute  // for the header of an answer
	helloTimeout  = 20 * time.Second // for the upgrade
)

// Reasons for which the hub closes a session; they are codes of WebSocket's private range.
const (
	closeSuperseded = 4000
	closeRevoked    = 4001
	closeTooMuch    = 4002
	closeReconnect  = 4003 // the text is the number of seconds after which the site should come back
	closeSilent     = 4004
)

// Errors of both ends.
var (
	// ErrOffline is returned for requests to the other side while there is no session.
	ErrOffline = errors.New("not connected")
	// ErrSuperseded tells a site that another of its servers speaks for it.
	ErrSuperseded = errors.New("another server of the site speaks for it")
	// ErrRefused tells a site that the hub does not take it, for a reason that will not pass by itself.
	ErrRefused = errors.New("the hub refuses this site")
)
