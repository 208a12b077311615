# Built by ./build, which provides the package.
ARG BASE
FROM $BASE
COPY meros.deb /tmp/
RUN dpkg --install /tmp/meros.deb && rm /tmp/meros.deb && chown meros: /var/lib/meros
COPY ca-certificates.crt /etc/ssl/certs/
USER meros
ENV USER=meros
VOLUME /var/lib/meros
EXPOSE 4400 5050 5051 8080
ENTRYPOINT ["meros"]
CMD ["--help"]
