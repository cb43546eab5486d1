import 'faults.dart' as faults;
import 'gateway.dart' as gateway;
import 'vectors.dart' as vectors;

Future<void> main() async {
  await faults.main();
  await gateway.main();
  await vectors.main();
}
