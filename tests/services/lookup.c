// Prints the addresses of a name, or with -r the name of an address, as the C library resolves them.

#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

int main(int count, char **words) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    char text[256];
    if (getaddrinfo(words[count - 1], NULL, &hints, &found) != 0) {
        return puts("none") < 0;
    }
    for (; found != NULL; found = found->ai_next) {
        int flags = count > 2 ? NI_NAMEREQD : NI_NUMERICHOST;
        int failure = getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof text, NULL, 0, flags);
        puts(failure == 0 ? text : "none");
    }
    return 0;
}
