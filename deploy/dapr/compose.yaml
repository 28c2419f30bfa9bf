# An app with its Dapr component and sidecar. Add these services to those of ../compose.yaml; see docs/dapr.md.
# Build the image with the packages for gRPC:
#   docker build -f deploy/Dockerfile -t cordwood:0.15.0 \
#     --build-arg PACKAGES='@grpc/grpc-js @grpc/proto-loader @grpc/reflection' .
services:
  shop:
    image: shop
  shop-component:
    image: cordwood:0.15.0
    command: [dapr, --addr, 'node1:12380,node2:12380,node3:12380', --socket, /data/cordwood.sock]
    volumes: ['sockets:/data']
    healthcheck:
      test: [CMD, node, -e, "net.connect('/data/cordwood.sock', () => process.exit())"]
      interval: 1s
  shop-sidecar:
    image: daprio/daprd
    command: [./daprd, --app-id, shop, --app-port, '3000', --resources-path, /components]
    user: '65532:65532'
    network_mode: service:shop
    environment:
      DAPR_COMPONENTS_SOCKETS_FOLDER: /sockets
    volumes: ['sockets:/sockets', './components:/components']
    depends_on:
      shop-component:
        condition: service_healthy
volumes:
  sockets: {}
