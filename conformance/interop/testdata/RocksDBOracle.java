// SPDX-License-Identifier: Apache-2.0

import java.io.File;
import java.io.PrintWriter;
import java.nio.file.*;
import java.util.*;
import org.rocksdb.*;

/** Applies random operations to the databases DIR/0, DIR/1 and so on, and prints RocksDB's view of copies of them. */
public class RocksDBOracle {
    static final String[] FAMILIES = {"default", "offset"};
    static final String[] COMPRESSIONS = {"none", "snappy", "z", "bzip2", "lz4", "lz4hc", "zstd"};
    static Random random;

    /** The arguments are DIR, the seed, the number of databases and the number of copies of each. */
    public static void main(String[] args) throws Exception {
        RocksDB.loadLibrary();
        random = new Random(Long.parseLong(args[1]));
        for (int i = 0; i < Integer.parseInt(args[2]); i++) {
            run(args[0] + "/" + i, i, Integer.parseInt(args[3]));
        }
    }

    static void run(String dir, int variant, int copies) throws Exception {
        ColumnFamilyOptions family = new ColumnFamilyOptions().setDisableAutoCompactions(true).setTargetFileSizeBase(4096)
            .setCompressionType(CompressionType.getCompressionType(COMPRESSIONS[variant % COMPRESSIONS.length]))
            .setCompactionStyle(variant % 3 == 0 ? CompactionStyle.UNIVERSAL : CompactionStyle.LEVEL)
            .setTableFormatConfig(new BlockBasedTableConfig().setFormatVersion(5).setBlockSize(1024).setFilterPolicy(new BloomFilter(16))
                .setDataBlockIndexType(DataBlockIndexType.values()[random.nextInt(2)]));
        List<ColumnFamilyDescriptor> families = new ArrayList<>();
        for (String name : FAMILIES) {
            families.add(new ColumnFamilyDescriptor(name.getBytes(), family));
        }
        DBOptions options = new DBOptions().setCreateIfMissing(true).setCreateMissingColumnFamilies(true).setAtomicFlush(random.nextBoolean());
        for (int copy = 0; copy < copies; copy++) {
            List<ColumnFamilyHandle> handles = new ArrayList<>();
            try (RocksDB db = RocksDB.open(options, dir, families, handles); PrintWriter out = new PrintWriter(dir + "-" + copy + ".txt")) {
                for (int i = 0; copy > 0 && i < 200; i++) {
                    change(db, handles);
                }
                db.pauseBackgroundWork();
                Path to = Files.createDirectory(Paths.get(dir + "-" + copy));
                for (File file : new File(dir).listFiles()) {
                    Files.copy(file.toPath(), to.resolve(file.getName()));
                }
                db.continueBackgroundWork();
                Base64.Encoder text = Base64.getEncoder();
                for (int i = 0; i < FAMILIES.length; i++) {
                    try (RocksIterator it = db.newIterator(handles.get(i))) {
                        for (it.seekToFirst(); it.isValid(); it.next()) {
                            out.print(FAMILIES[i] + " " + new String(it.key()) + " " + text.encodeToString(it.value()) + "\n");
                        }
                        it.status();
                    }
                }
            }
        }
    }

    static byte[] key(int n) {
        return Integer.toString(n).getBytes();
    }

    static void change(RocksDB db, List<ColumnFamilyHandle> handles) throws Exception {
        ColumnFamilyHandle family = handles.get(random.nextInt(handles.size()));
        int n = 100 + random.nextInt(800), choice = random.nextInt(100);
        if (choice < 2) {
            db.flush(new FlushOptions().setAllowWriteStall(true), choice == 0 ? handles : List.of(family));
        } else if (choice < 3) {
            db.compactRange(family, key(n), key(n + 99));
        } else if (choice < 4 && random.nextBoolean()) {
            db.getSnapshot(); // tables then keep several versions of a key
        } else if (choice < 4) {
            ColumnFamilyHandle dropped = db.createColumnFamily(new ColumnFamilyDescriptor("dropped".getBytes()));
            db.put(dropped, key(n), key(n));
            db.dropColumnFamily(dropped);
        } else if (choice < 12) {
            db.deleteRange(family, key(n), key(n + random.nextInt(99)));
        } else {
            WriteBatch batch = new WriteBatch();
            for (int i = random.nextInt(20); i >= 0; i--) {
                family = handles.get(random.nextInt(handles.size()));
                if (random.nextInt(4) == 0) {
                    batch.delete(family, key(random.nextInt(1000)));
                } else {
                    int repeats = random.nextInt(random.nextInt(500) == 0 ? 10000 : 10);
                    batch.put(family, key(random.nextInt(1000)), Integer.toString(random.nextInt()).repeat(repeats).getBytes());
                }
            }
            db.write(new WriteOptions(), batch);
        }
    }
}
