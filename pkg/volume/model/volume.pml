/*
 * The replication protocol of one volume, as ../DESIGN.md describes it.
 *
 * The protocol never looks at data, so the model follows ONE write, which any engine may issue at any time: if some
 * write could be lost, so could this one. Sets of copies are bit masks.
 *
 * Every step of every engine is optional and may be delayed for ever. That is a paused owner, a partition and a
 * datastore without a majority.
 *
 * The verifier is compiled once and reads its parameters from the environment:
 *   ENGINES  2 or 3 owners, one after another; the earlier ones keep running
 *   RAISES   how many changes of the current copies may begin
 *   CRASHES, BLANKS, RESTORES  how many of each fault may happen
 *   ALONE    1 sets the class parameter
 *   WITHOUT  the number of one rule to leave out
 */

#define PROMISE     1  /* a copy refuses an epoch below its promise */
#define ONE_SESSION 2  /* admitting a session ends the one before */
#define OWN_RECORD  3  /* only the record's writer changes the record */
#define STAMP       4  /* a source must bear the record's stamp */
#define RESYNC      5  /* a new session counts only after a resync */
#define FLUSH_FIRST 6  /* a copy is flushed before it is stamped */
#define DROP_LAST   7  /* a copy is waited for until the record is without it */
#define WAIT_FIRST  8  /* a copy is waited for before the record may list it */
#define UNKNOWN     9  /* a swap with an unknown outcome may still take effect */
#define TWO_COPIES  10 /* never fewer than two current copies, except with the class parameter */
#define NEW_EPOCH   11 /* every change of the current copies has its own epoch */
#define UNVERIFIED  12 /* after a restore, all copies are asked and the highest stamp wins */
#define RULE(r) (without != r)

#define ALL 7
#define BIT(c) (1 << (c))
#define IN(set, c) (((set) >> (c)) & 1)
#define ADD(set, c) set = (set) | BIT(c)
#define DEL(set, c) set = (set) & ~BIT(c)
#define SUBSET(a, b) (((a) & ~(b)) == 0)
#define COUNT(set) (IN(set, 0) + IN(set, 1) + IN(set, 2))
#define NOBODY 3

c_decl {
	\#include <stdlib.h>
	static int parameter(const char *name) { return getenv(name) ? atoi(getenv(name)) : 0; }
}
byte without, engines, raises, crashes, blanks, restores, faults;
bool alone;

/* The record. Engine 0 is serving with three current copies. */
byte writer = 0, epoch = 1, current = ALL, stamp = 1;
bool unverified;
/* The copies of a Confirm that is on its way to the datastore, or 0. Any other change of the record makes it fail. */
byte swapping;

/* The copies. */
byte promised[3] = 1, stamped[3] = 1;
byte cached, durable; /* which copies have the write in the page cache, and on disk */

/* The engines. */
byte started = 1;
typedef Engine {
	byte epoch;
	byte admitted;  /* sessions that the copy has not ended; the engine cannot see this */
	byte synced;    /* sessions, ended or not, that have been made equal to the source */
	byte put;       /* sessions on which the write is still in flight */
	byte flushed;   /* sessions that have confirmed a flush after the write */
	byte waited;    /* copies that every flush waits for */
	bool stuck;     /* one of the waited sessions is gone */
	byte next, todo; /* a change in progress: the new current copies, and those still to be stamped */
	bool sent;      /* its Confirm has been sent */
	bool opening, serving;
	byte seen, seenStamp; /* the record as claimed; seen is 0 if it was unverified */
}
Engine en[3];

/* What the application sees. */
byte author = NOBODY; /* the engine that took the write */
bool late;            /* a later engine was serving by then */
bool acked;
byte newest;          /* the latest engine to have served */

#define me en[e]
#define READY(c) IN(me.admitted & me.synced, c)
#define MINE (writer == e || !RULE(OWN_RECORD))
#define VOUCHED(c) (IN(current, c) && (stamped[c] >= stamp || !RULE(STAMP)))
#define SAFE(c) (!VOUCHED(c) || IN(durable & cached, c))

inline endSession(x, c) {
	DEL(en[x].admitted, c); DEL(en[x].put, c)
}

inline endSessions(c) {
	endSession(0, c); endSession(1, c); endSession(2, c)
}

inline abandon() {
	me.next = 0; me.todo = 0; me.sent = false
}

inline claim() {
	epoch++; writer = e; swapping = 0;
	me.epoch = epoch; me.opening = true;
	me.seen = (unverified -> 0 : current); me.seenStamp = stamp
}

/* A call on a session takes effect after the frames before it. */
inline deliver(c) {
	cached = cached | (me.put & BIT(c)); DEL(me.put, c)
}

inline flush(c) {
	deliver(c);
	durable = (durable & ~BIT(c)) | (cached & BIT(c));
	if
	:: author == e && !acked && IN(me.synced, c) -> ADD(me.flushed, c)
	:: else
	fi
}

inline resync(c, source) {
	deliver(source); deliver(c);
	if
	:: RULE(RESYNC) -> cached = (cached & ~BIT(c)) | (IN(cached, source) << c)
	:: else
	fi;
	ADD(me.synced, c)
}

inline begin(set) {
	raises--; swapping = 0;
	if
	:: RULE(NEW_EPOCH) -> epoch++
	:: else
	fi;
	me.epoch = epoch; me.next = set; me.todo = set; me.sent = false;
	if
	:: !RULE(DROP_LAST) -> me.waited = set; me.stuck = false
	:: !RULE(WAIT_FIRST) || !RULE(UNKNOWN)
	:: else -> me.waited = me.waited | set
	fi
}

/* What engine e may do about copy c. */
#define COPY_STEPS(c) \
	:: d_step { /* Attach, in place of a session that has ended. */ \
		e < started && !IN(me.admitted, c) && (me.epoch >= promised[c] || !RULE(PROMISE)) -> \
		if :: RULE(ONE_SESSION) -> endSessions(c) :: else fi; \
		if :: me.epoch > promised[c] -> promised[c] = me.epoch :: else fi; \
		if :: IN(me.next, c) -> abandon() :: else fi; \
		ADD(me.admitted, c); DEL(me.synced, c); DEL(me.flushed, c); \
		me.stuck = me.stuck || IN(me.waited, c) } \
	:: d_step { /* Choose the source. */ \
		me.opening && IN(me.admitted, c) && \
		(me.seen != 0 && IN(me.seen, c) && (stamped[c] >= me.seenStamp || !RULE(STAMP)) || \
		 me.seen == 0 && me.admitted == ALL && stamped[c] > 0 && \
		 stamped[c] >= stamped[0] && stamped[c] >= stamped[1] && stamped[c] >= stamped[2]) -> \
		me.opening = false; me.seen = 0; me.seenStamp = 0; ADD(me.synced, c) } \
	:: d_step { IN(me.admitted & ~me.synced, c) && READY((c + 1) % 3) -> resync(c, (c + 1) % 3) } \
	:: d_step { IN(me.admitted & ~me.synced, c) && READY((c + 2) % 3) -> resync(c, (c + 2) % 3) } \
	:: d_step { /* The write, with c as the primary. */ \
		author == NOBODY && me.serving && READY(c) -> \
		author = e; late = newest > e; ADD(cached, c); me.put = me.admitted & ~BIT(c) } \
	:: d_step { author == e && !acked && !IN(me.flushed, c) && READY(c) -> flush(c) } \
	:: d_step { /* Stamp. */ \
		IN(me.todo, c) && READY(c) -> \
		if :: RULE(FLUSH_FIRST) -> flush(c) :: else fi; \
		DEL(me.todo, c); stamped[c] = me.epoch; promised[c] = me.epoch }

#define CHANGE(set) \
	:: d_step { raises > 0 && MINE && SUBSET(set, me.synced) && \
		(COUNT(set) >= 2 || alone || !RULE(TWO_COPIES)) -> begin(set) }

proctype engine(byte e) {
end:	do
	:: d_step { e == started && e < engines -> started++; claim() }
	:: d_step { /* Open again after losing every session, unless a write is unflushed. */
		raises > 0 && MINE && e < started && me.admitted == 0 && !me.opening && (author != e || acked) ->
		raises--; abandon(); me.synced = 0; me.stuck = true; claim() }
	COPY_STEPS(0)
	COPY_STEPS(1)
	COPY_STEPS(2)
	CHANGE(1) CHANGE(2) CHANGE(3) CHANGE(4) CHANGE(5) CHANGE(6) CHANGE(7)
	:: d_step { /* Send Confirm. */
		me.next != 0 && me.todo == 0 && !me.sent && MINE ->
		me.sent = true; swapping = me.next; epoch = me.epoch;
		if :: !RULE(UNKNOWN) -> me.seen = me.waited; me.waited = me.waited | me.next :: else fi }
	:: d_step { /* Its answer arrives, however late. Until a later Confirm, the record shows that it took effect. */
		me.sent && stamp == me.epoch && current == me.next && swapping != me.next ->
		me.waited = me.next; me.stuck = false; me.serving = true; abandon();
		if :: e > newest -> newest = e :: else fi }
	:: d_step { /* The mistake of taking a timeout for a refusal. A correct engine just begins the next change. */
		!RULE(UNKNOWN) && me.sent -> me.waited = me.seen; abandon() }
	:: d_step { /* Acknowledge. */
		author == e && !acked && !me.stuck && SUBSET(me.waited, me.flushed) ->
		acked = true; me.flushed = 0;
		assert(!late); /* A fenced writer gets no acknowledgement. */
		assert(COUNT(me.waited) >= 2 || alone) }
	od
}

#define FAULTS(c, allowed) \
	:: d_step { allowed && crashes > 0 -> /* A power cut; with the write on disk, also a broken connection. */ \
		crashes--; faults++; endSessions(c); cached = (cached & ~BIT(c)) | (durable & BIT(c)) } \
	:: d_step { allowed && crashes > 0 && IN(cached ^ durable, c) -> /* The kernel had written the block back. */ \
		crashes--; faults++; endSessions(c); durable = (durable & ~BIT(c)) | (cached & BIT(c)) } \
	:: d_step { allowed && blanks > 0 -> /* A blank disk under the same name. */ \
		blanks--; faults++; endSessions(c); DEL(cached, c); DEL(durable, c); promised[c] = 0; stamped[c] = 0 }

proctype world() {
end:	do
	FAULTS(0, true) /* The copies are symmetric, so the first fault may as well hit copy 0. */
	FAULTS(1, faults > 0)
	FAULTS(2, faults > 1)
	:: d_step { swapping != 0 -> current = swapping; stamp = epoch; unverified = false; swapping = 0 }
	:: d_step { /* The first record returns. The epoch stays, which stands for the margin that Claim adds. */
		restores > 0 -> restores--; writer = NOBODY; current = ALL; stamp = 1; swapping = 0; unverified = RULE(UNVERIFIED) }
	/* No acknowledged write is lost: every copy that a new owner could choose has it. */
	:: d_step { acked && !unverified && !(SAFE(0) && SAFE(1) && SAFE(2)) -> assert(false) }
	od
}

init {
	atomic {
		c_code {
			now.without = parameter("WITHOUT"); now.engines = parameter("ENGINES"); now.raises = parameter("RAISES");
			now.crashes = parameter("CRASHES"); now.blanks = parameter("BLANKS"); now.restores = parameter("RESTORES");
			now.alone = parameter("ALONE");
		};
		en[0].epoch = 1; en[0].serving = true;
		en[0].admitted = ALL; en[0].synced = ALL; en[0].waited = ALL;
		run engine(0); run engine(1); run engine(2); run world()
	}
}
