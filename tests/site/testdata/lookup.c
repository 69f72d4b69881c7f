// Does what `tool dns NAME` and `tool ptr ADDRESS` do, with the C library's resolver.
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

int main(int argc, char **argv) {
	if (argc != 3) {
		return 2;
	}
	char text[256];
	struct addrinfo *found;
	int err = getaddrinfo(argv[2], NULL, NULL, &found);
	if (err == 0) {
		int flags = strcmp(argv[1], "ptr") == 0 ? NI_NAMEREQD : NI_NUMERICHOST;
		err = getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof text, NULL, 0, flags);
	}
	puts(err == 0 ? text : err == EAI_NONAME ? "no such host" : gai_strerror(err));
	return err != 0;
}
