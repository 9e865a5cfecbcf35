# The image of job.yaml. Its base is on every node of `trireme dev`.
FROM trireme.local/demo:1
RUN echo 'Built here, never pushed.' >/message
USER demo
CMD ["cat", "/message"]
