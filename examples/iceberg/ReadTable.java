// SPDX-License-Identifier: Apache-2.0
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.Table;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.hadoop.HadoopTables;

/** Prints the rows of the Iceberg table in a directory, one per line. */
void main(String[] arguments) throws Exception {
    Table table = new HadoopTables(new Configuration()).load(arguments[0]);
    try (var rows = IcebergGenerics.read(table).build()) {
        for (Record row : rows) {
            IO.println(table.schema().columns().stream()
                .map(column -> column.name() + "=" + row.getField(column.name())).sorted().collect(Collectors.joining(" ")));
        }
    }
}
