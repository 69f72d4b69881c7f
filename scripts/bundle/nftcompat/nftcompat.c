// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-or-later
//
// This library is preloaded into the bundled nft, so that it can share a kernel with other versions of nft.
//
// nft stores a "typeof" hint in a set's user data, which the kernel does not interpret. Since 1.1.2 it does so for
// plain types too, as a kind of expression for which older versions call a null pointer. nft reads the sets of all
// tables before a write, so one such set breaks every older nft on the machine. Without a hint, nft uses the set's
// type from the kernel.
//
// The bundled version is that of the build machine, so both directions are filtered: an old nft does not see such
// hints, and a new one does not write them. The host's sets are never changed.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

// From libnftnl's ABI. Declaring these here saves fetching its headers for each architecture.
enum { EXPR_NAME = 0, SET_USERDATA = 13, SET_EXPR = 17, SET_EXPRESSIONS = 18 };
const char *nftnl_expr_get_str(const void *statement, uint16_t field);
int nftnl_set_expr_foreach(const void *set, int (*visit)(void *statement, void *data), void *data);

// User data is a list of attributes: a type byte, a length byte and a value.
enum { USERDATA_MAX = 256, HEADER = 2, KEY_TYPEOF = 3, DATA_TYPEOF = 4, TYPEOF_EXPR = 0 };

// The members of nft's enum expr_types that 1.0.6 can parse.
enum { VERDICT = 1, PAYLOAD = 7, EXTHDR, META, SOCKET, OSF, CT, CONCAT, NUMGEN = 23, HASH, RT, FIB, XFRM };

static bool portable(const uint8_t *attribute)
{
	const uint8_t *nested = attribute + HEADER;
	uint32_t kind;

	if (attribute[0] != KEY_TYPEOF && attribute[0] != DATA_TYPEOF)
		return true;
	if (attribute[1] < HEADER + sizeof(kind) || nested[0] != TYPEOF_EXPR)
		return false;
	memcpy(&kind, nested + HEADER, sizeof(kind));
	return kind == VERDICT || (kind >= PAYLOAD && kind <= CONCAT) || (kind >= NUMGEN && kind <= XFRM);
}

// filter returns the portable attributes and updates length. Data in another format is returned unchanged.
// One buffer is enough: nft has one thread, and copies what it needs from a set before it handles the next.
static const void *filter(const uint8_t *data, uint32_t *length)
{
	static uint8_t kept[USERDATA_MAX];
	uint32_t used = 0, size;

	if (!data || *length > sizeof(kept))
		return data;
	for (uint32_t at = 0; at < *length; at += size) {
		if (at + HEADER > *length)
			return data;
		size = HEADER + data[at + 1];
		if (at + size > *length)
			return data;
		if (portable(data + at)) {
			memmove(kept + used, data + at, size);
			used += size;
		}
	}
	*length = used;
	return kept;
}

const void *nftnl_set_get_data(const void *set, uint16_t field, uint32_t *length)
{
	static typeof(nftnl_set_get_data) *next;

	if (!next)
		next = dlsym(RTLD_NEXT, __func__);
	const void *data = next(set, field, length);
	return field == SET_USERDATA ? filter(data, length) : data;
}

int nftnl_set_set_data(void *set, uint16_t field, const void *data, uint32_t length)
{
	static typeof(nftnl_set_set_data) *next;

	if (!next)
		next = dlsym(RTLD_NEXT, __func__);
	if (field == SET_USERDATA)
		data = filter(data, &length);
	return next(set, field, data, length);
}

static int refuse_unknown(void *statement, void *unused)
{
	const char *name = nftnl_expr_get_str(statement, EXPR_NAME);

	(void)unused;
	if (!strcmp(name, "counter") || !strcmp(name, "limit") || !strcmp(name, "quota") || !strcmp(name, "connlimit"))
		return 0;
	return -1;
}

// 1.0.6 also crashes on a set that declares a newer statement, such as "last". Such a set appears to declare none.
bool nftnl_set_is_set(const void *set, uint16_t field)
{
	static typeof(nftnl_set_is_set) *next;

	if (!next)
		next = dlsym(RTLD_NEXT, __func__);
	if ((field == SET_EXPR || field == SET_EXPRESSIONS) && nftnl_set_expr_foreach(set, refuse_unknown, NULL) < 0)
		return false;
	return next(set, field);
}
