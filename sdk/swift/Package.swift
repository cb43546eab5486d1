// swift-tools-version: 6.0
import PackageDescription

let package = Package(
  name: "Quorate",
  platforms: [.iOS(.v16), .macOS(.v13)],
  products: [
    .library(name: "Quorate", targets: ["Quorate"]),
    // Only this product needs the C library.
    .library(name: "QuorateVerifier", targets: ["QuorateVerifier"]),
  ],
  targets: [
    .target(name: "Quorate"),
    .systemLibrary(name: "CQuorate"),
    .target(name: "QuorateVerifier", dependencies: ["Quorate", "CQuorate"]),
    .testTarget(name: "QuorateTests", dependencies: ["Quorate", "QuorateVerifier"]),
  ]
)
